#!/usr/bin/env python3
"""Replays recorded HTTP conversations against a server, and compares its answers.

usage: replay.py [options] HOST PORT FILE...

Each line of FILE is a conversation, and README.md describes the format. differences.json lists the answers that differ from Riak's on
purpose, with the reasons. The exit status is 0 if every conversation passed, and 1 if one failed.
"""
import argparse
import base64
import concurrent.futures
import json
import os
import pathlib
import re
import socket
import sys
import time
import urllib.parse

HERE = pathlib.Path(__file__).resolve().parent
sys.path.append(str(HERE.parent))
import differences

# These headers are compared, besides Riak's own ones. They must be absent if the recording does not have them.
COMPARED = {"allow", "content-encoding", "content-range", "content-type", "etag", "expires", "last-modified", "link", "location", "vary",
            "www-authenticate"}
DATE = re.compile(r"(Mon|Tue|Wed|Thu|Fri|Sat|Sun), \d\d (Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec) \d{4} \d\d:\d\d:\d\d GMT")


class Mismatch(Exception):
    """An answer differs from the expected one."""


class Ended(Exception):
    """The server has closed the connection."""


# ---------------------------------------------------------------------------------------------------------- texts with variables

def filled(text, known):
    """Replaces the variables of a text: ${name}, or ${enc:name} inside a URL."""
    def value(match):
        name = match[1]
        return urllib.parse.quote(known[name[4:]], safe="") if name.startswith("enc:") else known[name]
    return re.sub(r"\$\{([\w:.]+)\}", value, text)


def pattern(text, known):
    return re.compile(re.sub(r"\$\{([\w:.]+)\}", lambda match: re.escape(known[match[1]]), text), re.S)


def content(form, known):
    """Converts the description of a body, or of a part of it, to bytes."""
    if form is None:
        return b""
    if isinstance(form, str):
        return filled(form, known).encode()
    if isinstance(form, list):
        return b"".join(content(part, known) for part in form)
    if "b64" in form:
        return base64.b64decode(form["b64"])
    if "latin1" in form:
        return filled(form["latin1"], known).encode("latin-1")
    return content(form["repeat"], known) * form["times"]


# ------------------------------------------------------------------------------------------------------------------- connections

class Answer:
    def __init__(self, status, headers, body, interim):
        self.status, self.headers, self.body, self.interim = status, headers, body, interim

    def header(self, name):
        lines = [value for found, value in self.headers if found.lower() == name]
        return ", ".join(lines) if lines else None


def headers_of(lines):
    pairs = (line.partition(":") for line in lines if line)
    return [(name.strip(), value.strip()) for name, _, value in pairs]


class Connection:
    def __init__(self, address, patience):
        self.socket = socket.create_connection(address, timeout=patience)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.read, self.is_over = b"", False

    def send(self, data):
        try:
            self.socket.sendall(data)
        except OSError:
            self.is_over = True

    def more(self):
        try:
            data = self.socket.recv(1 << 16)
        except socket.timeout:
            raise Mismatch(f"no answer in time, only {self.read[:80]!r}") from None
        except OSError:
            data = b""
        if not data:
            self.is_over = True
            raise Ended(f"closed after {self.read[:80]!r}")
        self.read += data

    def take(self, length):
        while len(self.read) < length:
            self.more()
        taken, self.read = self.read[:length], self.read[length:]
        return taken

    def take_to(self, end):
        while end not in self.read:
            self.more()
        taken, _, self.read = self.read.partition(end)
        return taken

    def answer(self, method, on_continue=None):
        interim = []
        while True:
            status_line, *lines = self.take_to(b"\r\n\r\n").decode("latin-1").split("\r\n")
            match = re.match(r"HTTP/1\.[01] (\d{3})( |$)", status_line)
            if not match:
                raise Mismatch(f"no status line: {status_line!r}")
            status = int(match[1])
            if status >= 200:
                break
            interim.append(status)
            if on_continue:
                on_continue()
        answer = Answer(status, headers_of(lines), b"", interim)
        length = answer.header("content-length")
        if method == "HEAD" or status in (204, 304):
            pass
        elif "chunked" in (answer.header("transfer-encoding") or ""):
            while size := int(self.take_to(b"\r\n").partition(b";")[0], 16):
                answer.body += self.take(size)
                self.take(2)
            while self.take_to(b"\r\n"):
                pass
        elif length is not None:
            answer.body = self.take(int(length))
        else:
            try:
                while True:
                    self.more()
            except Ended:
                answer.body, self.read = self.read, b""
        self.is_over = self.is_over or (answer.header("connection") or "").lower() == "close"
        return answer

    def ends_within(self, seconds):
        """Returns whether the server closes the connection within this time. It must not send anything before that."""
        self.socket.settimeout(seconds)
        try:
            if data := self.read or self.socket.recv(1):
                raise Mismatch(f"bytes behind the last answer: {data!r}")
            return True
        except socket.timeout:
            return False
        except OSError:
            return True


def written(request, known, host):
    """Returns the head and the body of a request."""
    body = content(request["body"], known) if "body" in request else None
    headers = []
    for name, values in request.get("headers", {}).items():
        headers += [(name, filled(value, known)) for value in (values if isinstance(values, list) else [values])]
    names = {name.lower() for name, _ in headers}
    if "host" not in names and not request.get("no_host"):
        headers.insert(0, ("Host", host))
    if size := request.get("chunked"):
        headers.append(("Transfer-Encoding", "chunked"))
        size = max(int(size), 2)
        pieces = [body[begin:begin + size] for begin in range(0, len(body), size)]
        body = b"".join(b"%x\r\n%s\r\n" % (len(piece), piece) for piece in pieces) + b"0\r\n\r\n"
    elif "content-length" not in names and (body is not None or request["method"] in ("POST", "PUT")) and not request.get("no_length"):
        headers.append(("Content-Length", str(len(body or b""))))
    head = [f"{request['method']} {filled(request['path'], known)} HTTP/{request.get('http', '1.1')}"]
    head += [f"{name}: {value}" for name, value in headers]
    return "\r\n".join(head + ["", ""]).encode("utf-8", "surrogateescape"), body or b""


# --------------------------------------------------------------------------------------------------------------------- comparing

def check(is_right, what, wanted, got):
    if not is_right:
        raise Mismatch(f"{what}: wanted {str(wanted)[:400]!r}, got {str(got)[:400]!r}")


def listed(text):
    """Splits a header into its members. Links are special, because they can contain commas."""
    return sorted(part.strip() for part in re.split(r",\s*(?=<)" if text.lstrip().startswith("<") else ",", text))


def compare_text(wanted, got, known, what):
    if isinstance(wanted, str):
        wanted = filled(wanted, known)
        return check(got == wanted, what, wanted, got)
    if wanted.get("optional"):
        return None
    check(got is not None, what, wanted, "nothing")
    caught = got
    if "date" in wanted:
        check(DATE.fullmatch(got), what, "a date", got)
    elif "mime" in wanted:
        check(got.partition(";")[0].strip().lower() == wanted["mime"], what, wanted["mime"], got)
    elif "list" in wanted:
        members = sorted(filled(member, known) for member in wanted["list"])
        check(listed(got) == members, what, members, listed(got))
    elif "re" in wanted:
        match = pattern(wanted["re"], known).search(got)
        check(match, what, wanted["re"], got)
        caught = match[1] if match.re.groups else match[0]
    if "capture" in wanted:
        check(caught, what, "something", caught)
        known[wanted["capture"]] = caught
    return None


def compare_set(wanted, got, known, what, compare):
    """Compares lists without regard to their order. Captured values can decide which members belong together."""
    check(len(wanted) == len(got), what, wanted, got)
    if not wanted:
        return
    for index, candidate in enumerate(got):
        attempt = dict(known)
        try:
            compare(wanted[0], candidate, attempt, what)
            compare_set(wanted[1:], got[:index] + got[index + 1:], attempt, what, compare)
        except Mismatch:
            if len(got) == 1:
                raise
            continue
        known.update(attempt)
        return
    raise Mismatch(f"{what}: nothing is like {wanted[0]} among {str(got)[:400]}")


TYPES = {"number": (int, float), "string": str, "list": list, "object": dict, "bool": bool}


def compare_json(wanted, got, known, what="JSON"):
    if isinstance(wanted, dict) and wanted and all(name.startswith("$") for name in wanted):
        return compare_json_form(wanted, got, known, what)
    if isinstance(wanted, str):
        wanted = filled(wanted, known)
    check(type(wanted) is type(got) or TYPES["number"] == (type(wanted), type(got)), what, wanted, got)
    if isinstance(wanted, dict):
        wanted = {filled(name, known): value for name, value in wanted.items()}
        check(list(wanted) == list(got), f"{what} members", list(wanted), list(got))
        for name, value in wanted.items():
            compare_json(value, got[name], known, f"{what}.{name}")
    elif isinstance(wanted, list):
        check(len(wanted) == len(got), what, wanted, got)
        for index, (one, other) in enumerate(zip(wanted, got)):
            compare_json(one, other, known, f"{what}[{index}]")
    else:
        check(wanted == got, what, wanted, got)
    return None


def compare_json_form(wanted, got, known, what):
    (form, value), *_ = sorted(wanted.items(), key=lambda member: member[0] == "$pct")
    if form == "$type":
        check(isinstance(got, TYPES[value]), what, value, got)
    elif form == "$capture":
        check(isinstance(got, str) and got, what, "a text", got)
        known[value] = got
    elif form == "$re":
        check(isinstance(got, str) and pattern(value, known).search(got), what, value, got)
    elif form == "$near":
        check(abs(got - value) <= wanted.get("$pct", 2) * abs(value) / 100, what, value, got)
    elif form == "$set":
        check(isinstance(got, list), what, value, got)
        compare_set(value, got, known, what, compare_json)
    elif form == "$open":
        check(isinstance(got, dict) and value.keys() <= got.keys(), what, sorted(value), got)
        if what.endswith(".props"):
            check(list(value) == [name for name in got if name in value], f"{what} order", list(value), list(got))
        for name, member in value.items():
            compare_json(member, got[name], known, f"{what}.{name}")
    elif form in ("$contains", "$one_of"):
        # For `$one_of`, the value must match one of the given ones. Otherwise each given value must match a member of
        # the list.
        pairs = [(one, got) for one in value] if form == "$one_of" else None
        for one in [None] if pairs else value:
            for candidate in pairs or [(one, other) for other in got]:
                try:
                    compare_json(*candidate, known, what)
                    break
                except Mismatch:
                    continue
            else:
                raise Mismatch(f"{what}: {value} is not in {str(got)[:400]}")


def joined(objects):
    """Merges several JSON objects into one. Lists with the same name are joined."""
    whole = {}
    for members in objects:
        for name, value in members.items():
            whole[name] = whole.get(name, []) + value if isinstance(value, list) else value
    return whole


def json_values(text):
    decoder, values, text = json.JSONDecoder(), [], text.strip()
    while text:
        value, end = decoder.raw_decode(text)
        values.append(value)
        text = text[end:].strip()
    return values


def parts_of(media_type, body):
    boundary = re.search(r'boundary="?([^";]+)', media_type or "")
    check(boundary, "content type", "a boundary", media_type)
    before, *parts, end = (b"\r\n" + body).split(b"\r\n--" + boundary[1].encode())
    check(not before.strip() and end.startswith(b"--"), "multipart", "a begin and an end", (before, end))
    answers = []
    for part in parts:
        head, _, rest = part.partition(b"\r\n\r\n")
        answers.append(Answer(0, headers_of(head.decode("latin-1").split("\r\n")), rest, []))
        check_spelling(answers[-1], ["X-Riak-Sibling-VTags"])
    return answers


def check_spelling(got, exceptions):
    """The recordings have all names in lower case, so this has Riak's rules for them."""
    for name, _ in got.headers:
        lower = name.lower()
        usual = lower if lower.startswith("x-riak-index-") else "-".join(word.capitalize() for word in lower.split("-"))
        wanted = next((exception for exception in exceptions if exception.lower() == lower), usual)
        check(name == wanted, "spelling", wanted, name)


def compare_part(wanted, got, known, what):
    compare_headers(wanted.get("headers", {}), got, known, what)
    compare_body(wanted.get("body", {"any": True}), got, known, what)


def compare_headers(wanted, got, known, what="header"):
    for name in {name.lower() for name, _ in got.headers}:
        if (name in COMPARED or name.startswith("x-riak-")) and name not in wanted:
            raise Mismatch(f"{what} {name}: not wanted, got {got.header(name)!r}")
    for name, value in wanted.items():
        compare_text(value, got.header(name), known, f"{what} {name}")


def compare_body(wanted, got, known, what="body"):
    body, media_type = got.body, got.header("content-type")
    text = body.decode("utf-8", "replace")
    if wanted.keys() & {"json", "json_stream", "index_stream", "phases"}:
        check(body.isascii(), what, "JSON in ASCII", body)
    if "any" in wanted:
        check(body or wanted["any"] != "nonempty", what, "something", body)
    elif "empty" in wanted:
        check(not body, what, "nothing", body)
    elif "re" in wanted:
        check(pattern(wanted["re"], known).search(text), what, wanted["re"], text)
    elif "siblings" in wanted:
        first, *vtags, last = text.split("\n")
        check((first, last) == ("Siblings:", ""), what, "a list of siblings", text)
        compare_set(wanted["siblings"], vtags, known, what, compare_text)
    elif "json" in wanted:
        check(body[:1].strip(), what, "JSON", body)
        compare_json(wanted["json"], json.loads(body), known)
    elif "json_stream" in wanted:
        compare_json(wanted["json_stream"], joined(json_values(text)), known)
    elif "index_stream" in wanted:
        parts = parts_of(media_type, body)
        check(all(part.header("content-type") == "application/json" for part in parts), what, "parts in JSON", body)
        compare_json(wanted["index_stream"], joined(json.loads(part.body) for part in parts), known)
    elif "phases" in wanted:
        results = [json.loads(part.body) for part in parts_of(media_type, body)]
        compare_json(wanted["phases"], joined({str(result["phase"]): result["data"]} for result in results), known)
    elif "multipart" in wanted:
        parts, expected = parts_of(media_type, body), wanted["multipart"]
        if wanted.get("ordered"):
            check(len(parts) == len(expected), "parts", len(expected), len(parts))
            for index, (one, other) in enumerate(zip(expected, parts)):
                compare_part(one, other, known, f"part {index}")
        else:
            compare_set(expected, parts, known, "part", compare_part)
    else:
        expected = content(wanted.get("text", wanted), known)
        check(body == expected, what, expected, body)


def compare(wanted, got, known):
    status = wanted["status"]
    if isinstance(status, str):
        check(str(got.status)[0] == status[0], "status", status, f"{got.status} {got.body[:300]}")
    else:
        statuses = status if isinstance(status, list) else [status]
        check(got.status in statuses, "status", status, f"{got.status} {got.body[:300]}")
    check_spelling(got, ["ETag", "WWW-Authenticate"])
    if "interim" in wanted:
        check(got.interim == wanted["interim"], "interim answers", wanted["interim"], got.interim)
    if "headers" in wanted:
        compare_headers(wanted["headers"], got, known)
    if "body" in wanted:
        compare_body(wanted["body"], got, known)


# ----------------------------------------------------------------------------------------------------------------- conversations

class Conversation:
    def __init__(self, scenario, address, patience):
        self.scenario, self.address, self.patience = scenario, address, patience
        self.known = {"run": "h" + os.urandom(5).hex(), "hostname": address[0], "port": str(address[1])}
        self.connections = {}
        # After a step in which Riak crashes, any complete answer is accepted.
        self.is_undefined = False

    def connection(self, name, is_new=False):
        connection = self.connections.get(name)
        if connection is None or connection.is_over or is_new:
            connection = self.connections[name] = Connection(self.address, self.patience)
        return connection

    def ask(self, request):
        head, body = written(request, self.known, ":".join(map(str, self.address)))
        waits = request.get("expect_continue")
        for is_last in (False, True):
            connection = self.connection(request.get("conn", "main"))
            connection.send(head if waits else head + body)
            try:
                return connection.answer(request["method"], (lambda: connection.send(body)) if waits else None)
            except Ended:
                # The server may have closed the connection while it was idle.
                if is_last:
                    raise

    def send_raw(self, step):
        connection = self.connection(step.get("conn", "raw"), is_new=not step.get("keep"))
        data = content(step["raw"], self.known).replace(b"@HOST@", ":".join(map(str, self.address)).encode())
        size = step.get("pieces") or len(data)
        for begin in range(0, len(data), size):
            connection.send(data[begin:begin + size])
            if step.get("pieces"):
                time.sleep(step.get("gap_ms", 20) / 1000)
        expected = step.get("responses", [])
        for method, wanted in zip(step.get("methods", ["GET"] * len(expected)), expected):
            self.compare(wanted, lambda: connection.answer(method))
        if "then" in step and not self.is_undefined:
            wait_ms = max(step.get("wait_ms", 700), 10000 if step["then"] == "close" else 0)
            end = "close" if connection.ends_within(wait_ms / 1000) else "open"
            check(end == step["then"], "connection", step["then"], end)
        connection.is_over = True

    def compare(self, wanted, answer):
        self.is_undefined = self.is_undefined or wanted.get("undefined", False)
        try:
            compare(wanted, answer(), self.known)
        except Mismatch as mismatch:
            if not self.is_undefined or "no answer in time" in str(mismatch):
                raise

    def run(self):
        """Runs the conversation. Returns a description of the first mismatch, or None."""
        for index, step in enumerate(self.scenario["steps"]):
            try:
                if "sleep_ms" in step:
                    time.sleep(step["sleep_ms"] / 1000)
                elif "raw" in step:
                    self.send_raw(step)
                else:
                    self.compare(step["response"], lambda: self.ask(step["request"]))
            except KeyError as missing:
                return None if self.is_undefined else f"step {index}: {missing} was never captured"
            except (Mismatch, Ended, OSError, ValueError) as mismatch:
                request = step.get("request", {"method": "raw", "path": ""})
                return f"step {index}, {request['method']} {request['path']}: {mismatch}"
        return None


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--filter", default="", help="run only conversations whose names match")
    parser.add_argument("--jobs", type=int, default=4, help="conversations at a time")
    parser.add_argument("--timeout", type=float, default=60, help="seconds to wait for an answer")
    parser.add_argument("host")
    parser.add_argument("port", type=int)
    parser.add_argument("files", nargs="+")
    options = parser.parse_args()

    scenarios = []
    for file in options.files:
        for line in pathlib.Path(file).read_text().splitlines():
            scenario = json.loads(line)
            if re.search(options.filter, scenario["name"]):
                scenarios.append(scenario)
    differences.apply(HERE, scenarios)

    def run(scenario):
        return scenario["name"], Conversation(scenario, (options.host, options.port), options.timeout).run()

    with concurrent.futures.ThreadPoolExecutor(options.jobs) as pool:
        failures = [(name, mismatch) for name, mismatch in pool.map(run, scenarios) if mismatch]
    for name, mismatch in failures:
        print(f"FAIL {name}: {mismatch}")
    if undefined := sum('"undefined": true' in json.dumps(scenario) for scenario in scenarios):
        print(f"skipped: the comparison in {undefined} conversations, from the step on in which Riak crashes")
    print(f"{len(scenarios) - len(failures)} passed, {len(failures)} failed")
    return 1 if failures or not scenarios else 0


if __name__ == "__main__":
    sys.exit(main())
