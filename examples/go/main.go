// Writes a nested map, and removes from it under a context. "go run ./generate" makes the package of messages.
package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"log"
	"net"
	"os"

	pb "example/riakpb"

	"google.golang.org/protobuf/proto"
)

var bucketType, bucket, key = []byte("maps"), []byte("examples"), []byte("alice")

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// call sends a request and reads the reply. A frame is a length, a code and a message.
func call(server net.Conn, code byte, request, reply proto.Message) {
	message := must(proto.Marshal(request))
	head := append(binary.BigEndian.AppendUint32(nil, uint32(1+len(message))), code)
	must(server.Write(append(head, message...)))
	must(io.ReadFull(server, head))
	message = make([]byte, binary.BigEndian.Uint32(head)-1)
	must(io.ReadFull(server, message))
	if head[4] == 0 {
		failure := &pb.RpbErrorResp{}
		check(proto.Unmarshal(message, failure))
		log.Fatalf("%s", failure.Errmsg)
	}
	check(proto.Unmarshal(message, reply))
}

func fetch(server net.Conn) *pb.DtFetchResp {
	reply := &pb.DtFetchResp{}
	call(server, 80, &pb.DtFetchReq{Type: bucketType, Bucket: bucket, Key: key}, reply)
	return reply
}

func update(server net.Conn, context []byte, updates ...*pb.MapUpdate) {
	op := &pb.DtOp{MapOp: &pb.MapOp{Updates: updates}}
	call(server, 82, &pb.DtUpdateReq{Type: bucketType, Bucket: bucket, Key: key, Context: context, Op: op}, &pb.DtUpdateResp{})
}

func field(name string, kind pb.MapField_MapFieldType) *pb.MapField {
	return &pb.MapField{Name: []byte(name), Type: &kind}
}

func register(name, value string) *pb.MapUpdate {
	return &pb.MapUpdate{Field: field(name, pb.MapField_REGISTER), RegisterOp: []byte(value)}
}

func address(updates ...*pb.MapUpdate) *pb.MapUpdate {
	return &pb.MapUpdate{Field: field("address", pb.MapField_MAP), MapOp: &pb.MapOp{Updates: updates}}
}

func tags(op *pb.SetOp) *pb.MapUpdate {
	return &pb.MapUpdate{Field: field("tags", pb.MapField_SET), SetOp: op}
}

func find(entries []*pb.MapEntry, name string) *pb.MapEntry {
	for _, entry := range entries {
		if string(entry.Field.Name) == name {
			return entry
		}
	}
	return nil
}

func show(fetched *pb.DtFetchResp) {
	alice := fetched.GetValue().GetMapValue()
	address := find(alice, "address").GetMapValue()
	tags := bytes.Join(find(address, "tags").GetSetValue(), []byte(" "))
	fmt.Printf("%s in %s: %s\n", find(alice, "name").GetRegisterValue(), find(address, "city").GetRegisterValue(), tags)
}

func env(name, fallback string) string {
	if value := os.Getenv(name); value != "" {
		return value
	}
	return fallback
}

func main() {
	server := must(net.Dial("tcp", net.JoinHostPort(env("RIAK_HOST", "127.0.0.1"), env("RIAK_PORT", "8087"))))
	defer server.Close()
	home, work := []byte("home"), []byte("work")

	both := [][]byte{home, work}
	update(server, nil, register("name", "Alice"), address(register("city", "Denpasar"), tags(&pb.SetOp{Adds: both})))
	seen := fetch(server)
	show(seen)

	// Meanwhile, another client adds "work" again.
	update(server, nil, address(tags(&pb.SetOp{Adds: [][]byte{work}})))

	// The context limits the remove to what the fetch saw, so "work" stays.
	update(server, seen.Context, address(tags(&pb.SetOp{Removes: both})))
	show(fetch(server))
}
