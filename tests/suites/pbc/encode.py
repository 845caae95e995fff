"""encode.py OMBAK : for each served request, `ombak pbc encode` must give the bytes of `protoc --encode`, in both layouts."""

import random
import re
import shutil
import subprocess
import sys
import tempfile

from google.protobuf.descriptor_pb2 import FieldDescriptorProto as Field
from google.protobuf.descriptor_pb2 import FileDescriptorSet

FILES = ["riak.proto", "riak_kv.proto", "riak_dt.proto"]
SCALARS = {
    Field.TYPE_BOOL: ["true", "false"],
    Field.TYPE_BYTES: ['""', '"é\\n"', "'\\000\\xff\\'' \"b\"", '"' + "x" * 200 + '"'],
    Field.TYPE_UINT32: ["0", "300", "0xffffffff"],
    Field.TYPE_SINT64: ["0", "-1", "9223372036854775807", "-9223372036854775808"],
}


def run(*command, text=""):
    return subprocess.run(command, input=text.encode(), capture_output=True, check=True).stdout


def types_of(folder):
    files = FileDescriptorSet.FromString(run("protoc", f"-I{folder}", "-o/dev/stdout", *FILES)).file
    messages = {f".{message.name}": message for file in files for message in file.message_type}
    return messages | {f"{name}.{enum.name}": enum for name, message in messages.items() for enum in message.enum_type}


def text_of(types, name, share, depth=0):
    """Some of the fields, in any order."""
    parts = []
    for field in types[name].field:
        for _ in range(2 if field.label == Field.LABEL_REPEATED else 1):
            if random.random() > share or (depth > 5 and field.type == Field.TYPE_MESSAGE):
                continue
            if field.type == Field.TYPE_MESSAGE:
                parts.append(f"{field.name} {{ {text_of(types, field.type_name, share, depth + 1)} }}")
            elif field.type == Field.TYPE_ENUM:
                parts.append(f"{field.name}: {random.choice(types[field.type_name].value).name}")
            else:
                parts.append(f"{field.name}: {random.choice(SCALARS[field.type])}")
    random.shuffle(parts)
    return " ".join(parts)


def compare(ombak, folder, requests, *flags):
    types = types_of(folder)
    for code, name in requests:
        known = f".{name}" in types
        for share in [1, 0.7, 0.4, 0] if known else [0]:
            text = text_of(types, f".{name}", share) if known else ""
            payload = run("protoc", f"-I{folder}", f"--encode={name}", *FILES, text=text) if known else b""
            frame = (len(payload) + 1).to_bytes(4, "big") + bytes([int(code)]) + payload
            assert run(ombak, "pbc", "encode", *flags, name, "-", text=text) == frame, f"{name} {text}"


def main(ombak):
    random.seed(1)
    requests = re.findall(r"(\d+) +(\w+) +request", run(ombak, "pbc", "describe").decode())
    assert len(requests) >= 24, requests
    compare(ombak, "proto", requests)
    with tempfile.TemporaryDirectory() as folder:
        for file in FILES:
            shutil.copy(f"proto/{file}", folder)
        shutil.copy("proto/preview/riak_dt.proto", folder)
        compare(ombak, folder, [("82", "DtUpdateReq")], "--preview")
    print(f"encode: {len(requests)} passed, 0 failed")


main(sys.argv[1])
