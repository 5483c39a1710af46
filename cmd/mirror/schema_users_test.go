package mirror

import (
	"cmp"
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

func TestALaterStageLeavesAMovedSubjectToItsOwners(t *testing.T) {
	const subject, mode = "/subjects/moved-value", "/mode/moved-value"
	const third = "POST " + subject + `/versions {"schema":"\"double\""}`

	for name, tc := range map[string]struct {
		here, inSource []string
		refusal, said  string
		versions, mode string
	}{
		"made anew in the source": {
			inSource: []string{"DELETE " + subject, "DELETE " + subject + "?permanent=true", third},
			refusal:  "Keep that one", versions: "[1,2]",
		},
		"locked here": {
			here: []string{"PUT " + mode + ` {"mode":"READONLY"}`}, inSource: []string{third},
			refusal: "has the mode READONLY", versions: "[1,2]", mode: "READONLY",
		},
		"unlocked for an import": {
			here: []string{"PUT " + mode + `?force=true {"mode":"IMPORT"}`}, inSource: []string{third},
			said: "copied version 3", versions: "[1,2,3]", mode: "IMPORT",
		},
		"softly deleted here":            {here: []string{"DELETE " + subject + "/versions/2"}, versions: "[1]"},
		"softly deleted here as a whole": {here: []string{"DELETE " + subject}, versions: "40401"},
		"permanently deleted here": {
			here: []string{"DELETE " + subject + "/versions/2", "DELETE " + subject + "/versions/2?permanent=true"},
			said: "copied version 2", versions: "[1,2]",
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMigration(t, nil)
			m.source.expect("POST "+subject+"/versions "+intSchema, "")
			m.source.expect("POST "+subject+"/versions "+longSchema, "")
			m.expect(m.start(false), "")

			for _, request := range tc.here {
				m.target.expect(request, "")
			}
			for _, request := range tc.inSource {
				m.source.expect(request, "")
			}

			later := m.start(false)
			later.noteOpenTopics(&survey{inTarget: []string{"moved"}}, nil)
			m.expect(later, tc.refusal)

			m.target.expect("GET "+subject+"/versions", tc.versions)
			m.target.expect("GET "+mode, cmp.Or(tc.mode, "40409"))
			if said := m.said.String(); !strings.Contains(said, tc.said) {
				t.Errorf("expected %q, found %q", tc.said, said)
			}
		})
	}
}

func TestAReferenceToASubjectThatIsLeftOutMustMeanTheSameHere(t *testing.T) {
	record := func(name, field, kind, references string) string {
		return fmt.Sprintf(`{"schema":"{\"type\":\"record\",\"name\":\"%s\",\"fields\":[{\"name\":\"%s\",\"type\":\"%s\"}]}","references":[%s]}`, name, field, kind, references)
	}

	for field, refusal := range map[string]string{"phone": "", "email": "version 1 of subject contact, which is left out"} {
		m := newMigration(t, nil)
		must(t, m.subjects.exclude.Set("contact|customer"))

		for registry, field := range map[testRegistry]string{m.source: "phone", m.target: field} {
			registry.expect("POST /subjects/contact/versions "+record("Contact", field, "string", ""), "")
			registry.expect("POST /subjects/customer/versions "+record("Customer", "contact", "Contact", `{"name":"Contact","subject":"contact","version":1}`), "")
		}
		m.source.expect("POST /subjects/order/versions "+record("Order", "by", "Customer", `{"name":"Customer","subject":"customer","version":1}`), "")

		m.expect(m.start(false), refusal)
		m.expect(m.start(true), refusal)
	}
}

func TestAProtobufSchemaWhoseDescriptorIsRefusedIsCopiedWithAWarning(t *testing.T) {
	m := newMigration(t, nil)
	m.source.expect(`POST /subjects/a/versions {"schemaType":"PROTOBUF","schema":"syntax = \"proto3\"; message M { map<string, string> m = 1; }"}`, "")
	m.source.Client = m.source.failingFor("format=serialized", `{"error_code":40301,"message":"denied"}`, http.StatusForbidden)

	if m.expect(m.start(false), ""); !strings.Contains(m.said.String(), "is copied as text") {
		t.Errorf("expected a warning, found %q", &m.said)
	}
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

	m.source.Client = m.source.failingFrom("format=serialized", 2, `{"error_code":401,"message":"the token has expired"}`, http.StatusUnauthorized)
	m.expect(m.start(false), "reading its descriptor")

	m.source.Client = m.source.failingFor("format=serialized", "<html>blocked</html>", http.StatusForbidden)
	m.expect(m.start(false), "reading its descriptor")

	m.source.Client = direct
	m.expect(m.start(false), "")
	m.expect(m.start(true), "")

	m.target.expect("GET /subjects/given/versions/1?format=serialized", descriptor)
	m.target.expect("GET /subjects/written/versions/1", "a comment")
}

// The text alone may order nested messages otherwise, and an import is for good.
func TestAProtobufSchemaWaitsUntilTheTargetShowsWhatItRefersTo(t *testing.T) {
	const (
		money = `syntax = \"proto3\"; message Money { int64 cents = 1; }`
		order = `syntax = \"proto3\"; import \"money.proto\"; message Order { message Line { Money price = 1; } map<string, Line> lines = 1; }`
	)

	m := newMigration(t, nil)
	m.source.expect(`POST /subjects/money/versions {"schemaType":"PROTOBUF","schema":"`+money+`"}`, "")
	m.source.expect(`POST /subjects/order/versions {"schemaType":"PROTOBUF","schema":"`+order+`",`+
		`"references":[{"name":"money.proto","subject":"money","version":1}]}`, "")

	direct := m.target.Client
	m.target.Client = m.target.failingFor("format=serialized", `{"error_code":401,"message":"the token has expired"}`, http.StatusUnauthorized)
	m.expect(m.start(false), "reading what it refers to")
	m.target.expect("GET /subjects", `["money"]`)

	m.target.Client = direct
	m.expect(m.start(false), "")
	m.target.expect("GET /subjects", `["money","order"]`)
}
