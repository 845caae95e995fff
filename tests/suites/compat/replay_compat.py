#!/usr/bin/env python3
"""Sends requests for which a server can easily differ from Riak, and compares its answers with recorded ones.

usage: replay_compat.py --ombak PROGRAM --data-dir DIR [options] HOST PORT PROTO_DIR FILE...

The script uses ../transcripts/replay.py and its format. It adds Erlang terms, the number of frames with results, and calls of the program.
README.md describes the additions. The exit status is 0 if all scenarios passed, 1 if some failed, and 2 if none could run.
"""
import os, re, subprocess, sys

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "transcripts"))
import replay, terms

replay.BYTES["term"] = lambda text, env: terms.encode(text.replace("${run}", env.token).encode())


class Runner(replay.Runner):
    def __init__(self, a):
        super().__init__(a.host, a.port, replay.Schema(a.proto_dir), a.timeout)
        self.program = [a.ombak, "--data-dir", a.data_dir]

    def step(self, st, env, rec, log):
        return self.call(st, env, log) if "cli" in st else super().step(st, env, rec, log)

    def call(self, st, env, log):
        """Runs the program, and checks its exit status and the lines that it prints."""
        args = [x.replace("${run}", env.token) for x in st["cli"]]
        done = subprocess.run(self.program + args, capture_output=True, text=True, timeout=30, stdin=subprocess.DEVNULL)
        text, out = done.stdout + done.stderr, []
        log.append(f"exit {done.returncode}: {text}")
        if (done.returncode == 0) != (st["expect_exit"] == 0): out.append(f"exit status {done.returncode}: {text.strip()}")
        lines = [x.replace("${run}", env.token) for x in st.get("expect_out", [])]
        return out + [f"no line like /{x}/ in: {text.strip()}" for x in lines if not re.search(x, text, re.M)]

    @staticmethod
    def title(st): return f" (ombak {' '.join(st['cli'][:2])})" if "cli" in st else replay.Runner.title(st)

    def results(self, response): return terms.elements(response) if response[:1] == b"\x83" else super().results(response)

    def compare(self, want, code, msg, body, env):
        want, out = dict(want, body=dict(want.get("body", {}))), []
        frames_min, parts = want["body"].pop("frames_min", 0), want["body"].pop("errmsg_has", [])
        if code == 24 and env.frames < frames_min: out.append(f"{env.frames} frames of results, wanted at least {frames_min}")
        if code == 0 and parts:
            text = replay.one_line(body["errmsg"]).decode()
            out += [f"errmsg: got {text}, wanted one with {x}" for x in parts if x.replace("${run}", env.token) not in text]
            want["body"]["errmsg_any"] = True
        return out + super().compare(want, code, msg, body, env)


def main():
    p = replay.arguments(__doc__)
    p.add_argument("--ombak", required=True, metavar="PROGRAM", help="the program, for steps that call it")
    p.add_argument("--data-dir", required=True, metavar="DIR", help="the server's")
    a = p.parse_args()
    return replay.replay(a, [(f, [dict(s, about=s["why"]) for s in replay.load(f)]) for f in a.files], lambda: Runner(a))


if __name__ == "__main__":
    sys.exit(main())
