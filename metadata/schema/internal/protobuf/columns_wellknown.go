package protobuf

import (
	"bytes"
	"encoding/json"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/structpb"

	"thermocline/metadata/schema/columns"
)

// wrappers exist only to let a scalar be absent, which any column can be.
var wrappers = []protoreflect.FullName{
	"google.protobuf.BoolValue", "google.protobuf.StringValue", "google.protobuf.BytesValue",
	"google.protobuf.Int32Value", "google.protobuf.Int64Value", "google.protobuf.UInt32Value", "google.protobuf.UInt64Value",
	"google.protobuf.FloatValue", "google.protobuf.DoubleValue",
}

// jsonMessages stand for JSON values.
var jsonMessages = map[protoreflect.FullName]proto.Message{
	"google.protobuf.Struct":    (*structpb.Struct)(nil),
	"google.protobuf.Value":     (*structpb.Value)(nil),
	"google.protobuf.ListValue": (*structpb.ListValue)(nil),
}

// maxJSONDepth bounds the nested messages of such a value.
const maxJSONDepth = 200

// jsonText turns an encoded message of the type of like into JSON text.
func jsonText(like proto.Message, encoded []byte) (columns.Value, error) {
	m := like.ProtoReflect().New().Interface()
	if err := (proto.UnmarshalOptions{RecursionLimit: maxJSONDepth}).Unmarshal(encoded, m); err != nil {
		return columns.Value{}, err
	}
	if v, ok := m.(*structpb.Value); ok && v.Kind == nil {
		return columns.Value{}, nil
	}

	spaced, err := protojson.Marshal(m)
	if err != nil {
		return columns.Value{}, err
	}

	// The library varies its spaces on purpose, and equal values must be equal text.
	var text bytes.Buffer
	err = json.Compact(&text, spaced)
	return columns.OfBytes(text.Bytes()), err
}
