//! The parts of a pattern, and how they are written for the crate `regex`.

use std::fmt::Write;

use super::error::PatternError;
use super::set::Set;

/// A part of a pattern.
#[derive(Debug)]
pub(super) enum Node {
    /// One byte of a set.
    Set(Set),
    /// The end of the term, or the place before a newline at its end.
    End,
    /// The end of the term.
    VeryEnd,
    /// Another place between two bytes, as `regex` writes it.
    Place(&'static str),
    /// All of these, one after the other.
    Sequence(Vec<Node>),
    /// Any one of these.
    Branches(Vec<Node>),
    /// A node that repeats, from `least` to `most` times.
    Repeat { node: Box<Node>, least: u32, most: Option<u32> },
    /// A possessive part. PCRE tries only the first way in which it matches, even if the rest of the pattern fails
    /// then.
    Keep(Box<Node>),
}

/// The bytes with which the rest of a match may begin. `None` means that the rest may be empty.
type Rest = Option<Set>;

/// Refuses a pattern that PCRE takes.
fn unsupported(reason: &'static str) -> PatternError {
    PatternError::Syntax { reason, offset: 0 }
}

impl Node {
    /// Writes the pattern for `regex`.
    ///
    /// # Errors
    /// When `regex` cannot do the same as PCRE.
    pub(super) fn to_regex(&self) -> Result<String, PatternError> {
        let mut out = String::new();
        self.write(None, &mut out)?;
        Ok(out)
    }

    /// `rest` says what may follow this node.
    fn write(&self, rest: Rest, out: &mut String) -> Result<(), PatternError> {
        match self {
            Self::Set(set) => {
                let _ = write!(out, "{set}");
            }
            // The expression below consumes the newline, so the rest of the pattern could not match it.
            Self::End if rest.is_some_and(|next| next.has(b'\n')) => {
                return Err(unsupported("a newline after $ is not supported"));
            }
            Self::End => out.push_str(r"(?:\n?\z)"),
            Self::VeryEnd => out.push_str(r"\z"),
            Self::Place(place) => out.push_str(place),
            Self::Sequence(nodes) => {
                let mut rests = vec![rest];
                for node in nodes.iter().skip(1).rev() {
                    rests.push(node.first(rests[rests.len() - 1]));
                }
                for (node, rest) in nodes.iter().zip(rests.into_iter().rev()) {
                    node.write(rest, out)?;
                }
            }
            Self::Branches(nodes) => {
                out.push_str("(?:");
                for (index, node) in nodes.iter().enumerate() {
                    if index > 0 {
                        out.push('|');
                    }
                    node.write(rest, out)?;
                }
                out.push(')');
            }
            Self::Repeat { node, least, most } => {
                let again = node.first(rest);
                let rest = match (least, most) {
                    (_, Some(1)) => rest,
                    (0 | 1, _) => either(again, rest),
                    // The same node follows again, or the rest.
                    _ => Some(again.unwrap_or_default().union(rest.unwrap_or_default())),
                };
                out.push_str("(?:");
                node.write(rest, out)?;
                let most = most.map_or_else(String::new, |most| most.to_string());
                let _ = write!(out, "){{{least},{most}}}");
            }
            Self::Keep(node) if node.may_keep(rest) => node.write(rest, out)?,
            Self::Keep(_) => {
                return Err(unsupported(
                    "a possessive quantifier or atomic group that affects the match is not supported",
                ));
            }
        }
        Ok(())
    }

    /// The bytes with which this node, followed by the rest, may begin.
    fn first(&self, rest: Rest) -> Rest {
        match self {
            Self::Set(set) => Some(*set),
            Self::End | Self::VeryEnd => Some(rest.unwrap_or_default()),
            // A place may depend on the bytes around it. So this allows all.
            Self::Place(_) => Some(Set::ALL),
            Self::Sequence(nodes) => nodes.iter().rev().fold(rest, |rest, node| node.first(rest)),
            Self::Branches(nodes) => nodes.iter().map(|node| node.first(rest)).reduce(either).unwrap_or_default(),
            Self::Repeat { node, least: 0, .. } => either(node.first(rest), rest),
            Self::Repeat { node, .. } | Self::Keep(node) => node.first(rest),
        }
    }

    /// Whether it makes no difference that PCRE tries only the first way to match. That is so if the rest may be empty,
    /// if all ways take equally many bytes, or if the rest cannot begin with a byte that a shorter match leaves over.
    fn may_keep(&self, rest: Rest) -> bool {
        let Some(next) = rest else { return true };
        match self {
            _ if self.length().is_some() => true,
            Self::Repeat { node, .. } => {
                node.length().is_some() && node.first(rest).unwrap_or_default().is_disjoint(next)
            }
            _ => false,
        }
    }

    /// How many bytes the node matches, if that is always the same number.
    fn length(&self) -> Option<u32> {
        match self {
            Self::Set(_) => Some(1),
            Self::End | Self::VeryEnd | Self::Place(_) => Some(0),
            Self::Sequence(nodes) => nodes.iter().try_fold(0_u32, |sum, node| sum.checked_add(node.length()?)),
            Self::Branches(nodes) => {
                let mut lengths = nodes.iter().map(Self::length);
                let first = lengths.next()??;
                lengths.all(|length| length == Some(first)).then_some(first)
            }
            Self::Repeat { node, least, most } if Some(*least) == *most => node.length()?.checked_mul(*least),
            Self::Repeat { .. } => None,
            Self::Keep(node) => node.length(),
        }
    }
}

fn either(one: Rest, other: Rest) -> Rest {
    Some(one?.union(other?))
}
