// Generates the package riakpb from Riak's messages, as protoc with protoc-gen-go would.
package main

import (
	"context"
	"log"
	"os"

	"github.com/bufbuild/protocompile"
	gengo "google.golang.org/protobuf/cmd/protoc-gen-go/internal_gengo"
	"google.golang.org/protobuf/compiler/protogen"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/pluginpb"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	names := []string{"riak.proto", "riak_dt.proto"}
	compiler := protocompile.Compiler{Resolver: &protocompile.SourceResolver{ImportPaths: []string{"../../proto"}}}
	files, err := compiler.Compile(context.Background(), names...)
	check(err)
	request := &pluginpb.CodeGeneratorRequest{FileToGenerate: names}
	for _, file := range files {
		descriptor := protodesc.ToFileDescriptorProto(file)
		descriptor.Options = &descriptorpb.FileOptions{GoPackage: proto.String("example/riakpb")}
		request.ProtoFile = append(request.ProtoFile, descriptor)
	}
	plugin, err := protogen.Options{}.New(request)
	check(err)
	check(os.MkdirAll("riakpb", 0o777))
	for _, file := range plugin.Files {
		code, err := gengo.GenerateFile(plugin, file).Content()
		check(err)
		check(os.WriteFile("riakpb/"+file.Desc.Path()+".go", code, 0o666))
	}
}
