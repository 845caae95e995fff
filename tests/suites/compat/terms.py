"""Converts Erlang terms between their text and their external form, which MapReduce jobs and results can have."""
import re, struct

TOKEN = re.compile(rb"""\s*(?:
    <<"(?P<binary>(?:[^"\\]|\\.)*)">> | <<(?P<bytes>[\d,\s]*)>> | "(?P<string>(?:[^"\\]|\\.)*)" |
    (?P<float>-?\d+\.\d+(?:e[-+]?\d+)?) | (?P<integer>-?\d+) | (?P<atom>[a-z][\w@]*) | '(?P<quoted>(?:[^'\\]|\\.)*)' |
    (?P<open>[\[{]) | (?P<close>[\]}]) | (?P<comma>,) )\s*""", re.X | re.S)
CLOSE = {b"[": b"]", b"{": b"}"}


def encode(text):
    """Converts the text of a term to its external form."""
    form, end = encode_at(text, 0)
    if end != len(text): raise ValueError(f"more than a term: {text[end:]!r}")
    return b"\x83" + form


def encode_at(text, at):
    """Returns the external form of the term that begins at this position, and the position after it."""
    m = TOKEN.match(text, at)
    if not m: raise ValueError(f"no term: {text[at:at + 30]!r}")
    kind, value, at = m.lastgroup, m[m.lastgroup], m.end()
    if kind == "open": return encode_parts(value, text, at)
    if kind in ("binary", "string", "quoted"): value = re.sub(rb"\\(.)", rb"\1", value)
    if kind == "bytes": kind, value = "binary", bytes(int(x) for x in value.split(b",") if x.strip())
    if kind == "binary": return b"m" + struct.pack(">I", len(value)) + value, at
    if kind == "string": return (b"k" + struct.pack(">H", len(value)) + value if value else b"j"), at
    if kind in ("atom", "quoted"): return b"w" + bytes([len(value)]) + value, at
    if kind == "float": return b"F" + struct.pack(">d", float(value)), at
    if kind == "integer": return encode_integer(int(value)), at
    raise ValueError(f"no term: {value!r}")


def encode_parts(open, text, at):
    parts = []
    while (m := TOKEN.match(text, at)) and m["close"] != CLOSE[open]:
        if m["comma"]: at = m.end(); continue
        part, at = encode_at(text, at)
        parts.append(part)
    if not m: raise ValueError(f"{open!r} is not closed")
    if open == b"{": head, tail = b"h" + bytes([len(parts)]), b""
    else: head, tail = (b"l" + struct.pack(">I", len(parts)) if parts else b""), b"j"
    return head + b"".join(parts) + tail, m.end()


def encode_integer(n):
    if 0 <= n < 256: return b"a" + bytes([n])
    if -2**31 <= n < 2**31: return b"b" + struct.pack(">i", n)
    digits = abs(n).to_bytes((n.bit_length() + 7) // 8, "little")
    return b"n" + bytes([len(digits), n < 0]) + digits


def elements(form):
    """Converts the external form of a list to the texts of its elements."""
    if form[1:2] == b"k": return [str(x) for x in form[4:]]
    if form[1:2] == b"j": return []
    if form[1:2] != b"l": return [decode_at(form, 1)[0]]
    return decode_parts(form, 6, struct.unpack(">I", form[2:6])[0])[0]


def decode_at(form, at):
    """Returns the text of the term that begins at this position, and the position after it."""
    def number(layout):
        nonlocal at
        value, = struct.unpack_from(layout, form, at)
        at += struct.calcsize(layout)
        return value

    def bytes_of(length):
        nonlocal at
        at += length
        return form[at - length:at]

    tag = number(">c")
    if tag == b"a": return str(number("B")), at
    if tag == b"b": return str(number(">i")), at
    if tag == b"F": return repr(number(">d")), at
    if tag == b"j": return "[]", at
    if tag in (b"d", b"w"):
        name = bytes_of(number(">H") if tag == b"d" else number("B")).decode()
        return (name if re.fullmatch(r"[a-z][\w@]*", name) else f"'{name}'"), at
    if tag == b"m":
        value = bytes_of(number(">I"))
        return (f"<<{quoted(value)}>>" if is_text(value) else f"<<{listed(value)}>>"), at
    if tag == b"k":
        value = bytes_of(number(">H"))
        return (quoted(value) if is_text(value) else f"[{listed(value)}]"), at
    if tag in (b"n", b"o"):
        length, is_negative = number("B" if tag == b"n" else ">I"), number("B")
        value = int.from_bytes(bytes_of(length), "little")
        return str(-value if is_negative else value), at
    if tag in (b"h", b"i", b"l"):
        count = number("B" if tag == b"h" else ">I")
        parts, at = decode_parts(form, at, count)
        if tag != b"l": return "{" + ",".join(parts) + "}", at
        if form[at:at + 1] != b"j": raise ValueError("a list that ends in a term")
        return "[" + ",".join(parts) + "]", at + 1
    raise ValueError(f"a term with tag {tag!r}")


def decode_parts(form, at, count):
    parts = []
    for _ in range(count):
        part, at = decode_at(form, at)
        parts.append(part)
    return parts, at


def is_text(value): return value != b"" and all(32 <= x < 127 for x in value)


def quoted(value): return '"' + value.decode().replace("\\", "\\\\").replace('"', '\\"') + '"'


def listed(value): return ",".join(map(str, value))
