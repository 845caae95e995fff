"""Replaces grpcurl if it is not installed. It has the options that docs/operating/atomix.md uses.

    grpcurl.py [-plaintext] [-d JSON] ADDRESS (list | SERVICE/METHOD)

Like grpcurl, it reads the message types from the reflection service of the server.
"""
import argparse

import grpc
from google.protobuf import json_format, message_factory
from google.protobuf.descriptor_pool import DescriptorPool
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import ProtoReflectionDescriptorDatabase

parser = argparse.ArgumentParser()
parser.add_argument("-plaintext", action="store_true", required=True)
parser.add_argument("-d", metavar="JSON", default="{}")
parser.add_argument("address")
parser.add_argument("what")
arguments = parser.parse_args()

channel = grpc.insecure_channel(arguments.address)
services = ProtoReflectionDescriptorDatabase(channel)
if arguments.what == "list":
    print("\n".join(services.get_services()))
else:
    service, method = arguments.what.split("/")
    method = DescriptorPool(services).FindServiceByName(service).FindMethodByName(method)
    request = json_format.Parse(arguments.d, message_factory.GetMessageClass(method.input_type)())
    answer = message_factory.GetMessageClass(method.output_type).FromString
    call = channel.unary_unary("/" + arguments.what, type(request).SerializeToString, answer)
    print(json_format.MessageToJson(call(request, timeout=20)))
