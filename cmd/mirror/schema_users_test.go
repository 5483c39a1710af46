package mirror

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"
)

func TestTheSubjectOfATopicThatHasMovedOutlastsItsDeletionInTheSource(t *testing.T) {
	m := newMigration(t, nil)
	m.source.expect("POST /subjects/moved-value/versions "+intSchema, "")
	m.source.expect("POST /subjects/mirrored-value/versions "+intSchema, "")

	s := m.start(false)
	s.noteOpenTopics(&survey{inTarget: []string{"moved", "mirrored"}, mirrors: []*topic{{name: "mirrored"}}}, nil)
	m.expect(s, "")

	m.source.expect("DELETE /subjects/moved-value", "")
	m.source.expect("DELETE /subjects/mirrored-value", "")
	m.expect(s, "")
	m.target.expect("GET /subjects", `["moved-value"]`)

	m.source.expect("DELETE /subjects/moved-value?permanent=true", "")
	m.expect(s, "")
	if said := m.said.String(); !strings.Contains(said, "They stay here") || strings.Contains(said, "schema delete") {
		t.Errorf("expected a note, and no advice to delete, found %q", said)
	}
}

// A deleted version is imported as one in use, and then deleted.
func TestAVersionThatWasNeverInUseHereIsCopiedAsDeletedAfterItsTopicHasMoved(t *testing.T) {
	m := newMigration(t, nil)
	m.source.expect("POST /subjects/moved-value/versions "+intSchema, "")

	s := m.start(false)
	s.noteOpenTopics(&survey{inTarget: []string{"moved"}}, nil)
	m.expect(s, "")

	m.source.expect("POST /subjects/moved-value/versions "+longSchema, "")
	m.source.expect("DELETE /subjects/moved-value/versions/2", "")
	m.expect(s, "")

	m.target.expect("GET /subjects/moved-value/versions", "[1]")
	m.target.expect("GET /subjects/moved-value/versions?deleted=true", "[1,2]")
}

// Each stage names only its own application.
func TestALaterStageSparesTheSubjectOfATopicThatItLeavesOut(t *testing.T) {
	t.Parallel()
	s, registries := newSweep(t, startBroker(t), startBroker(t), "", 0), newMigration(t, nil)
	subject := "/subjects/" + s.first + "-value"
	registries.source.expect("POST "+subject+"/versions "+intSchema, "")

	stage := func(topic string) {
		m := s.mirror(topic)
		m.schemas = registries.start(false)
		must(t, cuttingOver{m}.cutOver(s.ctx, 0, nil))
	}

	stage(s.first)
	registries.source.expect("DELETE "+subject, "")
	registries.target.expect("PUT /config/"+s.first+`-value {"compatibility":"NONE"}`, "")
	stage(s.second)

	registries.target.expect("GET /config/"+s.first+"-value", "NONE")
	registries.target.expect("GET "+subject+"/versions", "[1]")
}

func TestSubjectsThatNoACLOpensAreNamed(t *testing.T) {
	m := newMigration(t, nil)
	for _, subject := range []string{"orders-value", "com.shop.Order", "common.Money"} {
		m.source.expect("POST /subjects/"+subject+"/versions "+intSchema, "")
	}

	s := m.start(false)
	m.expect(s, "")
	if s.warnOfClosedSubjects(nil, nil); strings.Contains(m.said.String(), "no ACL") {
		t.Errorf("expected no warning without ACLs, found %q", &m.said)
	}

	opens := rule{resource: kmsg.ACLResourceTypeTopic, pattern: kmsg.ACLResourcePatternTypePrefixed, name: "common.", permission: kmsg.ACLPermissionTypeAllow}
	monitors := opens
	monitors.pattern, monitors.name, monitors.principal = kmsg.ACLResourcePatternTypeLiteral, "*", "User:monitor"

	s.warnOfClosedSubjects(map[rule]bool{opens: true, monitors: true}, nil)
	if said := m.said.String(); !strings.Contains(said, "no ACL names 1 subject") || !strings.HasSuffix(said, ": com.shop.Order\n") {
		t.Errorf("expected the subject that is named after a record, found %q", said)
	}
}

// Python's serializer registers a descriptor, in which the entries of a map can come after a nested message.
func TestANestedProtobufMessageKeepsItsPosition(t *testing.T) {
	field := func(name string, number int32) *descriptorpb.FieldDescriptorProto {
		return &descriptorpb.FieldDescriptorProto{
			Name: &name, Number: &number, Type: descriptorpb.FieldDescriptorProto_TYPE_STRING.Enum(), Label: descriptorpb.FieldDescriptorProto_LABEL_OPTIONAL.Enum(),
		}
	}

	tags := field("tags", 1)
	tags.Type, tags.TypeName = descriptorpb.FieldDescriptorProto_TYPE_MESSAGE.Enum(), new(".Event.TagsEntry")
	tags.Label = descriptorpb.FieldDescriptorProto_LABEL_REPEATED.Enum()

	raw, err := proto.Marshal(&descriptorpb.FileDescriptorProto{
		Name: new("event.proto"), Syntax: new("proto3"),
		MessageType: []*descriptorpb.DescriptorProto{{
			Name: new("Event"), Field: []*descriptorpb.FieldDescriptorProto{tags},
			NestedType: []*descriptorpb.DescriptorProto{
				{Name: new("Paid"), Field: []*descriptorpb.FieldDescriptorProto{field("cents", 1)}},
				{Name: new("TagsEntry"), Field: []*descriptorpb.FieldDescriptorProto{field("key", 1), field("value", 2)}, Options: &descriptorpb.MessageOptions{MapEntry: new(true)}},
			},
		}},
	})
	must(t, err)
	descriptor := base64.StdEncoding.EncodeToString(raw)

	const text = `syntax = \"proto3\"; // a comment\nmessage M { map<string, string> m = 1; }`

	m := newMigration(t, nil)
	m.source.expect(fmt.Sprintf(`POST /subjects/given/versions {"schemaType":"PROTOBUF","schema":"%s"}`, descriptor), "")
	m.source.expect(fmt.Sprintf(`POST /subjects/written/versions {"schemaType":"PROTOBUF","schema":"%s"}`, text), "")

	direct := m.source.Client
	m.source.Client = m.source.failingFor("format=serialized", `{"error_code":50001,"message":"the backend is down"}`, http.StatusInternalServerError)
	m.expect(m.start(false), "reading its descriptor")

	m.source.Client = direct
	m.expect(m.start(false), "")
	m.expect(m.start(true), "")

	m.target.expect("GET /subjects/given/versions/1?format=serialized", descriptor)
	m.target.expect("GET /subjects/written/versions/1", "a comment")
}
