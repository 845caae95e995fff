//! Parses the syntax of PCRE, as Erlang's `re` takes it without options. A pattern consists of bytes in Latin-1. Errors
//! have the texts and offsets of PCRE.

use super::error::PatternError;
use super::node::Node;
use super::set::Set;

/// How deep groups may be nested. PCRE has the same limit.
const GROUP_DEPTH_MAX: u32 = 250;
/// The greatest number in a quantifier. PCRE has the same limit.
const COUNT_MAX: u32 = 65_535;
/// The longest name of a group, in bytes. PCRE has the same limit.
const NAME_SIZE_BYTES_MAX: usize = 32;

pub(super) fn parse(pattern: &[u8]) -> Result<Node, PatternError> {
    // For PCRE a pattern ends at the first zero byte.
    let pattern = pattern.split(|&byte| byte == 0).next().unwrap_or_default();
    let flags = Flags::default();
    let mut parser = Parser { pattern, at: 0, quoted: false, flags, depth: 0, captures: 0, names: Vec::new() };
    let node = parser.branches()?;
    if parser.at < pattern.len() { parser.refuse("unmatched parentheses") } else { Ok(node) }
}

struct Parser<'a> {
    pattern: &'a [u8],
    /// How many bytes were read.
    at: usize,
    /// Whether the parser is between `\Q` and `\E`.
    quoted: bool,
    flags: Flags,
    /// The number of open groups.
    depth: u32,
    /// The number of capturing groups so far.
    captures: u32,
    /// The names of groups so far.
    names: Vec<&'a [u8]>,
}

/// The options that a pattern can set for a part of itself.
#[derive(Clone, Copy, Default)]
struct Flags {
    /// `i`: a letter matches both cases.
    both_cases: bool,
    /// `m`: `^` and `$` match at the beginning and end of each line.
    lines: bool,
    /// `s`: a dot matches a newline too.
    dot_newline: bool,
    /// `x`: blanks and comments are ignored.
    blanks: bool,
    /// `J`: several groups may have the same name.
    same_names: bool,
    /// `X`: a backslash before a letter without a special meaning is an error.
    strict: bool,
}

/// The meaning of a backslash with what follows it.
enum Escaped {
    Byte(u8),
    Set(Set),
    /// A letter whose meaning depends on where it is.
    Letter(u8),
}

impl<'a> Parser<'a> {
    fn refuse<T>(&self, reason: &'static str) -> Result<T, PatternError> {
        Err(PatternError::Syntax { reason, offset: self.at })
    }

    /// Refuses the byte that was read last.
    fn refuse_last<T>(&self, reason: &'static str) -> Result<T, PatternError> {
        Err(PatternError::Syntax { reason, offset: self.at - 1 })
    }

    fn rest(&self) -> &'a [u8] {
        self.pattern.get(self.at..).unwrap_or_default()
    }

    /// The byte that was read last.
    fn last(&self) -> Option<u8> {
        self.pattern.get(..self.at)?.last().copied()
    }

    fn peek(&self) -> Option<u8> {
        self.rest().first().copied()
    }

    fn next(&mut self) -> Option<u8> {
        let byte = self.peek()?;
        self.at += 1;
        Some(byte)
    }

    fn eat(&mut self, text: &[u8]) -> bool {
        let found = self.rest().starts_with(text);
        self.at += if found { text.len() } else { 0 };
        found
    }

    /// Reads up to the next byte `end`, and returns what was before it.
    fn eat_until(&mut self, end: u8) -> Option<&'a [u8]> {
        let found = self.rest().split(|&byte| byte == end).next()?;
        if found.len() == self.rest().len() {
            return None;
        }
        self.at += found.len() + 1;
        Some(found)
    }

    /// Parses up to the end of the group or of the pattern.
    fn branches(&mut self) -> Result<Node, PatternError> {
        let mut branches = vec![self.branch()?];
        while self.eat(b"|") {
            branches.push(self.branch()?);
        }
        Ok(if branches.len() == 1 { branches.remove(0) } else { Node::Branches(branches) })
    }

    fn branch(&mut self) -> Result<Node, PatternError> {
        let mut nodes = Vec::new();
        // Whether a quantifier may follow the last node.
        let mut repeatable = false;
        loop {
            self.skip_nothing()?;
            if self.quoted {
                let Some(byte) = self.next() else { break };
                nodes.push(Node::Set(self.literal(byte, byte)));
                repeatable = true;
            } else if let Some((least, most)) = self.count()? {
                let Some(node) = nodes.pop().filter(|_| repeatable) else {
                    return self.refuse_last("nothing to repeat");
                };
                let repeat = Node::Repeat { node: Box::new(node), least, most };
                self.skip_comments()?;
                if self.eat(b"+") {
                    nodes.push(Node::Keep(Box::new(repeat)));
                } else {
                    // A lazy quantifier changes which match is found first, but not whether there is one.
                    let _ = self.eat(b"?");
                    nodes.push(repeat);
                }
                repeatable = false;
            } else {
                let node = match self.peek() {
                    None | Some(b'|' | b')') => break,
                    Some(b'(') => {
                        let group = self.group()?;
                        repeatable = group.is_some();
                        nodes.extend(group);
                        continue;
                    }
                    Some(b'[') => self.brackets()?,
                    Some(_) => self.single()?,
                };
                repeatable = !matches!(node, Node::End | Node::VeryEnd | Node::Place(_));
                nodes.push(node);
            }
        }
        Ok(if nodes.len() == 1 { nodes.remove(0) } else { Node::Sequence(nodes) })
    }

    /// Skips parts without a meaning: comments, blanks, `\Q` and `\E`.
    fn skip_nothing(&mut self) -> Result<(), PatternError> {
        loop {
            let before = self.at;
            self.skip_quotes();
            if !self.quoted {
                self.skip_comments()?;
            }
            if self.at == before {
                return Ok(());
            }
        }
    }

    fn skip_comments(&mut self) -> Result<(), PatternError> {
        loop {
            if self.eat(b"(?#") {
                if self.eat_until(b')').is_none() {
                    self.at = self.pattern.len();
                    return self.refuse("missing ) after comment");
                }
            } else if self.flags.blanks && self.eat(b"#") {
                if self.eat_until(b'\n').is_none() {
                    self.at = self.pattern.len();
                }
            } else if self.flags.blanks && matches!(self.peek(), Some(b'\t'..=b'\r' | b' ')) {
                self.at += 1;
            } else {
                return Ok(());
            }
        }
    }

    fn skip_quotes(&mut self) {
        while self.eat(br"\E") || !self.quoted && self.eat(br"\Q") {
            self.quoted = self.last() == Some(b'Q');
        }
    }

    /// The set of the bytes from one to another. With the option `i` it has both cases of each letter.
    fn literal(&self, from: u8, to: u8) -> Set {
        let set = Set::of(|byte| (from..=to).contains(&byte));
        if self.flags.both_cases { set.in_both_cases() } else { set }
    }

    /// Reads a quantifier, if one follows: the least and the greatest number of repeats.
    fn count(&mut self) -> Result<Option<(u32, Option<u32>)>, PatternError> {
        let count = match self.peek() {
            Some(b'*') => (0, None),
            Some(b'+') => (1, None),
            Some(b'?') => (0, Some(1)),
            Some(b'{') if is_count(self.rest()) => return self.count_in_braces().map(Some),
            _ => return Ok(None),
        };
        self.at += 1;
        Ok(Some(count))
    }

    fn count_in_braces(&mut self) -> Result<(u32, Option<u32>), PatternError> {
        self.at += 1;
        let least = self.count_number()?;
        let most = match self.next() {
            Some(b',') if self.eat(b"}") => return Ok((least, None)),
            Some(b',') => {
                let most = self.count_number()?;
                self.at += 1;
                most
            }
            _ => least,
        };
        if most < least { self.refuse_last("numbers out of order in {} quantifier") } else { Ok((least, Some(most))) }
    }

    fn count_number(&mut self) -> Result<u32, PatternError> {
        let mut number = 0;
        while let Some(digit) = self.peek().filter(u8::is_ascii_digit) {
            self.at += 1;
            number = number * 10 + u32::from(digit - b'0');
            if number > COUNT_MAX {
                return self.refuse_last("number too big in {} quantifier");
            }
        }
        Ok(number)
    }

    /// Parses a group; `None` if the parentheses only set options.
    fn group(&mut self) -> Result<Option<Node>, PatternError> {
        let outer = self.flags;
        self.at += 1;
        let mut keeps = false;
        if self.rest().starts_with(b"*")
            && self.rest().get(1).is_some_and(|&byte| byte == b':' || byte.is_ascii_uppercase())
        {
            return self.refuse("backtracking control verbs are not supported");
        } else if !self.eat(b"?") {
            self.captures += 1;
        } else if self.eat(b">") {
            keeps = true;
        } else if !self.eat(b":") && !self.eat(b"|") {
            if let Some(reason) = unsupported(self.rest()) {
                return self.refuse(reason);
            }
            if self.eat(b"P<") || self.eat(b"<") {
                self.name(b'>')?;
            } else if self.eat(b"'") {
                self.name(b'\'')?;
            } else if self.options()? {
                return Ok(None);
            }
        }
        self.depth += 1;
        if self.depth > GROUP_DEPTH_MAX {
            return self.refuse("parentheses are too deeply nested");
        }
        let node = self.branches()?;
        if !self.eat(b")") {
            return self.refuse("missing )");
        }
        self.depth -= 1;
        self.flags = outer;
        Ok(Some(if keeps { Node::Keep(Box::new(node)) } else { node }))
    }

    fn name(&mut self, end: u8) -> Result<(), PatternError> {
        let word = Set::of_escape(b'w').unwrap_or_default();
        let name = self.rest().split(|&byte| !word.has(byte)).next().unwrap_or_default();
        let length = name.len();
        if name.first().is_some_and(u8::is_ascii_digit) {
            return self.refuse("group name must start with a non-digit");
        }
        self.at += length;
        if length == 0 || self.peek() != Some(end) {
            return self.refuse("syntax error in subpattern name (missing terminator)");
        }
        if length > NAME_SIZE_BYTES_MAX {
            return self.refuse("subpattern name is too long (maximum 32 characters)");
        }
        if !self.flags.same_names && self.names.contains(&name) {
            return self.refuse("two named subpatterns have the same name");
        }
        self.at += 1;
        self.names.push(name);
        self.captures += 1;
        Ok(())
    }

    /// Reads options. Returns whether they count for the rest of the present group. Otherwise a group of their own
    /// begins.
    fn options(&mut self) -> Result<bool, PatternError> {
        let mut on = true;
        loop {
            let option = match self.next() {
                Some(b'-') => {
                    on = false;
                    continue;
                }
                Some(b')') => return Ok(true),
                Some(b':') => return Ok(false),
                // This option makes quantifiers lazy, which changes only which match is found first.
                Some(b'U') => continue,
                Some(b'i') => &mut self.flags.both_cases,
                Some(b'm') => &mut self.flags.lines,
                Some(b's') => &mut self.flags.dot_newline,
                Some(b'x') => &mut self.flags.blanks,
                Some(b'J') => &mut self.flags.same_names,
                Some(b'X') => &mut self.flags.strict,
                Some(_) => return self.refuse_last("unrecognized character after (? or (?-"),
                None => return self.refuse("unrecognized character after (? or (?-"),
            };
            *option = on;
        }
    }

    /// Parses one character, or an escape sequence.
    fn single(&mut self) -> Result<Node, PatternError> {
        let not_newline = self.literal(b'\n', b'\n').complement();
        Ok(match self.next() {
            Some(b'.') => Node::Set(if self.flags.dot_newline { Set::ALL } else { not_newline }),
            Some(b'^') => Node::Place(if self.flags.lines { "(?m:^)" } else { r"\A" }),
            Some(b'$') if self.flags.lines => Node::Place("(?m:$)"),
            Some(b'$') => Node::End,
            Some(b'\\') => match self.escaped_outside()? {
                Escaped::Byte(byte) => Node::Set(self.literal(byte, byte)),
                Escaped::Set(set) => Node::Set(set),
                Escaped::Letter(letter) => match letter {
                    b'b' => Node::Place(r"\b"),
                    b'B' => Node::Place(r"\B"),
                    // `\G` is the place where the search begins, which is always the start.
                    b'A' | b'G' => Node::Place(r"\A"),
                    b'Z' => Node::End,
                    b'z' => Node::VeryEnd,
                    // `\K` sets the beginning of the match. Only the fact that there is a match counts here.
                    b'K' => Node::Place(""),
                    b'N' => Node::Set(not_newline),
                    b'C' => Node::Set(Set::ALL),
                    b'R' => line_end_or(Set::of_escape(b'v').unwrap_or_default()),
                    b'X' => line_end_or(Set::ALL),
                    _ => return self.refuse_last("back references are not supported"),
                },
            },
            Some(byte) => Node::Set(self.literal(byte, byte)),
            None => Node::Sequence(Vec::new()),
        })
    }

    /// Reads the escape sequence after a backslash outside of brackets. There, digits may be the number of a group.
    fn escaped_outside(&mut self) -> Result<Escaped, PatternError> {
        let digits = self.rest().iter().take_while(|byte| byte.is_ascii_digit());
        let number =
            digits.fold(0_u32, |number, digit| number.saturating_mul(10).saturating_add((digit - b'0').into()));
        let is_group = self.peek() != Some(b'0') && number > 0 && (number < 8 || number <= self.captures);
        if is_group { self.refuse("back references are not supported") } else { self.escaped() }
    }

    /// Reads the escape sequence after a backslash.
    fn escaped(&mut self) -> Result<Escaped, PatternError> {
        let Some(letter) = self.next() else { return self.refuse(r"\ at end of pattern") };
        if let Some(set) = Set::of_escape(letter) {
            return Ok(Escaped::Set(set));
        }
        Ok(Escaped::Byte(match letter {
            b'a' => 0x07,
            b'e' => 0x1b,
            b'f' => 0x0c,
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'0'..=b'7' => {
                self.at -= 1;
                let number = self.digits(8, 3);
                match u8::try_from(number) {
                    Ok(byte) => byte,
                    Err(_) => return self.refuse_last(r"octal value is greater than \377 in 8-bit non-UTF-8 mode"),
                }
            }
            b'x' if self.eat(b"{") => self.number_in_braces(16)?,
            b'x' => self.digits(16, 2) as u8,
            b'o' if self.eat(b"{") => self.number_in_braces(8)?,
            b'o' => return self.refuse_last(r"missing opening brace after \o"),
            b'c' => match self.next() {
                Some(byte) if byte.is_ascii() => byte.to_ascii_uppercase() ^ 0x40,
                Some(_) => return self.refuse_last(r"\c must be followed by an ASCII character"),
                None => return self.refuse(r"\c at end of pattern"),
            },
            b'p' | b'P' => {
                let set = self.property()?;
                return Ok(Escaped::Set(if letter == b'P' { set.complement() } else { set }));
            }
            b'l' | b'L' | b'u' | b'U' => {
                return self.refuse_last(r"PCRE does not support \L, \l, \N{name}, \U, or \u");
            }
            b'N' if self.rest().starts_with(b"{") && !is_count(self.rest()) => {
                return self.refuse_last(r"PCRE does not support \L, \l, \N{name}, \U, or \u");
            }
            b'A' | b'B' | b'C' | b'G' | b'K' | b'N' | b'R' | b'X' | b'Z' | b'b' | b'g' | b'k' | b'z' => {
                return Ok(Escaped::Letter(letter));
            }
            other if self.flags.strict && other.is_ascii_alphabetic() => {
                return self.refuse_last(r"unrecognized character follows \");
            }
            other => other,
        }))
    }

    /// Reads a number of at most `count_max` digits.
    fn digits(&mut self, radix: u32, count_max: usize) -> u32 {
        let mut number = 0_u32;
        for _ in 0..count_max {
            let Some(digit) = self.peek().and_then(|byte| char::from(byte).to_digit(radix)) else { break };
            self.at += 1;
            number = number.saturating_mul(radix).saturating_add(digit);
        }
        number
    }

    fn number_in_braces(&mut self, radix: u32) -> Result<u8, PatternError> {
        if self.rest().starts_with(b"}") {
            return self.refuse(r"digits missing in \x{} or \o{}");
        }
        let number = u8::try_from(self.digits(radix, usize::MAX));
        match (number, self.eat(b"}")) {
            (Ok(byte), true) => Ok(byte),
            (Err(_), _) => self.refuse_last(r"character value in \x{} or \o{} is too large"),
            _ if radix == 8 => self.refuse(r"non-octal character in \o{} (closing brace missing?)"),
            _ => self.refuse(r"non-hex character in \x{} (closing brace missing?)"),
        }
    }

    fn property(&mut self) -> Result<Set, PatternError> {
        let (negated, name) = if self.eat(b"{") {
            let negated = self.eat(b"^");
            (negated, self.eat_until(b'}'))
        } else {
            let name = self.rest().get(..1);
            self.at += usize::from(name.is_some());
            (false, name)
        };
        let Some(name) = name else {
            self.at = self.pattern.len();
            return self.refuse(r"malformed \P or \p sequence");
        };
        match Set::of_property(name) {
            Some(set) if negated => Ok(set.complement()),
            Some(set) => Ok(set),
            None => self.refuse_last(r"unknown property name after \P or \p"),
        }
    }

    /// Parses a set of bytes in brackets.
    fn brackets(&mut self) -> Result<Node, PatternError> {
        if self.eat(b"[[:<:]]") {
            return Ok(Node::Place(r"\b{start}"));
        }
        if self.eat(b"[[:>:]]") {
            return Ok(Node::Place(r"\b{end}"));
        }
        if let Some((kind, _)) = posix(self.rest()) {
            return self.refuse(match kind {
                b':' => "POSIX named classes are supported only within a class",
                _ => "POSIX collating elements are not supported",
            });
        }
        self.at += 1;
        let mut negated = false;
        while self.eat(br"\E") || self.eat(br"\Q\E") || !negated && self.eat(b"^") {
            negated |= self.last() == Some(b'^');
        }
        let mut set = Set::default();
        let mut is_first = true;
        while is_first || self.quoted || !self.eat(b"]") {
            set = set.union(self.in_brackets()?);
            is_first = false;
        }
        Ok(Node::Set(if negated { set.complement() } else { set }))
    }

    /// Reads the next part of a set in brackets.
    fn in_brackets(&mut self) -> Result<Set, PatternError> {
        let before = self.at;
        self.skip_quotes();
        if self.at > before {
            return Ok(Set::default());
        }
        if !self.quoted
            && let Some((kind, name)) = posix(self.rest())
        {
            return self.posix_class(kind, name);
        }
        let Some(from) = self.next() else { return self.refuse("missing terminating ] for character class") };
        let from = match from {
            b'\\' if !self.quoted => match self.escaped()? {
                Escaped::Set(set) => return Ok(set),
                Escaped::Letter(b'N') => return self.refuse_last(r"\N is not supported in a class"),
                Escaped::Letter(b'b') => 0x08,
                Escaped::Byte(byte) | Escaped::Letter(byte) => byte,
            },
            byte => byte,
        };
        let to = self.end_of_range()?.unwrap_or(from);
        if to < from {
            return self.refuse_last("range out of order in character class");
        }
        Ok(self.literal(from, to))
    }

    /// Reads the last byte of a range, if the first one is followed by a range.
    fn end_of_range(&mut self) -> Result<Option<u8>, PatternError> {
        self.skip_quotes();
        let before = self.at;
        if self.quoted || !self.eat(b"-") {
            return Ok(None);
        }
        self.skip_quotes();
        if !self.quoted && posix(self.rest()).is_some() {
            return self.refuse("invalid range in character class");
        }
        Ok(match self.next() {
            Some(b'\\') if !self.quoted => match self.escaped()? {
                Escaped::Letter(b'b') => Some(0x08),
                Escaped::Byte(byte) => Some(byte),
                Escaped::Set(_) | Escaped::Letter(_) => return self.refuse_last("invalid range in character class"),
            },
            Some(byte) if self.quoted || byte != b']' => Some(byte),
            // Before a closing bracket, the hyphen is a character of its own.
            _ => {
                self.at = before;
                None
            }
        })
    }

    fn posix_class(&mut self, kind: u8, name: &[u8]) -> Result<Set, PatternError> {
        if kind != b':' {
            return self.refuse("POSIX collating elements are not supported");
        }
        let (negated, bare) = name.strip_prefix(b"^").map_or((false, name), |bare| (true, bare));
        let Some(set) = Set::of_class(match bare {
            b"upper" | b"lower" if self.flags.both_cases => b"alpha",
            other => other,
        }) else {
            self.at += 2;
            return self.refuse("unknown POSIX class name");
        };
        self.at += name.len() + 4;
        Ok(if negated { set.complement() } else { set })
    }
}

/// Whether the text begins with a quantifier in braces. Otherwise the brace is an ordinary character.
fn is_count(text: &[u8]) -> bool {
    let end = text.iter().position(|&byte| byte == b'}');
    let Some(inside) = end.and_then(|end| text.get(1..end)) else { return false };
    let mut numbers = inside.splitn(2, |&byte| byte == b',');
    let (least, most) = (numbers.next().unwrap_or_default(), numbers.next().unwrap_or_default());
    !least.is_empty() && [least, most].concat().iter().all(u8::is_ascii_digit)
}

/// Finds a POSIX class or collating element, such as `[:name:]`, at the beginning of the text. Returns its kind, which
/// is the character beside the bracket, and its name.
fn posix(text: &[u8]) -> Option<(u8, &[u8])> {
    let (&kind, inside) = text.strip_prefix(b"[")?.split_first().filter(|(kind, _)| b":.=".contains(kind))?;
    let end = inside.windows(2).position(|pair| pair == [kind, b']'])?;
    let (name, upto_end) = (inside.get(..end)?, inside.get(..=end)?);
    let is_cut = upto_end.windows(2).any(|pair| pair.starts_with(b"]") || pair == [b'[', kind]);
    (!is_cut).then_some((kind, name))
}

/// Finds unsupported features in the text after `(?`.
fn unsupported(text: &[u8]) -> Option<&'static str> {
    let after = text.get(1).copied().unwrap_or_default();
    match (text.first()?, after) {
        (b'=' | b'!', _) | (b'<', b'=' | b'!') => Some("look-around is not supported"),
        (b'P', b'=') => Some("back references are not supported"),
        (b'P', b'>') | (b'R' | b'&' | b'0'..=b'9', _) | (b'+' | b'-', b'0'..=b'9') => {
            Some("recursion is not supported")
        }
        (b'(', _) => Some("conditions are not supported"),
        (b'C', _) => Some("callouts are not supported"),
        _ => None,
    }
}

/// Matches a byte of the set, or a carriage return with a newline.
fn line_end_or(set: Set) -> Node {
    let line_end = b"\r\n".map(|end| Node::Set(Set::of(|byte| byte == end)));
    Node::Branches(vec![Node::Sequence(line_end.into()), Node::Set(set)])
}
