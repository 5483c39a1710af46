// Package protobuf compiles Protobuf schemas, which arrive as text or as a serialized descriptor,
// compares them, and converts messages between the binary encoding and JSON.
package protobuf

import (
	"cmp"
	"embed"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile"
	"github.com/bufbuild/protocompile/linker"
	"github.com/jhump/protoreflect/v2/protoprint"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	"thermocline/metadata/schema/internal/source"
)

// imports are the files that clients never register, beside google/protobuf.
//
//go:embed imports
var imports embed.FS

const (
	// rootName is the name of the file that is compiled. No import is likely to have it.
	rootName = "(schema)"
	// maxDeclarations bounds the statements and blocks of a file, since some checks compare each with each.
	maxDeclarations = 20_000
	// maxOneofs bounds the oneofs and optional fields of a message, whose cost grows with their square.
	maxOneofs = 2000
)

// Schema is a compiled file.
type Schema struct {
	file  linker.File
	files map[string]string
	text  string
	// serialized is the schema as it came, if that was as a descriptor.
	serialized string
	allowances
}

// allowances say in which ways a file departs from what protoc accepts.
type allowances struct {
	// implicitMeta lets it use the options of metaFile without importing that.
	implicitMeta bool
	// lax lets it break the rules that Confluent's parser lacks.
	lax bool
}

// Parse compiles a file, given as text or as a FileDescriptorProto in base64. Nothing but the given
// files and the built-in ones can be imported.
func Parse(text string, files []source.File, strictness source.Strictness) (*Schema, error) {
	// A file gets only the allowances that it needs, so that its forms do not depend on a setting.
	s, err := parse(text, files, allowances{})
	if err != nil {
		s, err = parse(text, files, allowances{implicitMeta: true})
	}
	if err != nil && strictness != source.Strict {
		s, err = parse(text, files, allowances{implicitMeta: true, lax: true})
	}
	return s, err
}

func parse(text string, files []source.File, a allowances) (*Schema, error) {
	s := &Schema{files: map[string]string{}, text: text, allowances: a}
	for _, f := range files {
		s.files[f.Name] = f.Text
	}

	root, err := load(text)
	if err == nil {
		s.file, err = s.compile(root)
	}
	if err != nil || root.Proto == nil {
		return s, err
	}

	// The compiler checks text more closely than a descriptor, and other clients will get this text.
	printed, err := printFile(s.file)
	if !strings.Contains(text, ";") { // base64 has none
		s.text = printed
		s.serialized = strings.TrimSpace(text)
	}

	if err == nil {
		root, err = loadText(printed)
	}
	if err == nil {
		_, err = s.compile(root)
	}
	return s, err
}

func load(text string) (protocompile.SearchResult, error) {
	raw, err := base64.StdEncoding.DecodeString(strings.TrimSpace(text))
	if err != nil {
		return loadText(text)
	}

	file := &descriptorpb.FileDescriptorProto{}
	// The default resolver would take custom options for those of this program's libraries, such as etcd's.
	reader := proto.UnmarshalOptions{RecursionLimit: source.MaxDepth, Resolver: &protoregistry.Types{}}
	if err := reader.Unmarshal(raw, file); err != nil || len(raw) == 0 {
		return protocompile.SearchResult{}, errors.New("expected the text of a .proto file, or its descriptor in base64")
	}

	if countMessages(file.ProtoReflect()) > 2*maxDeclarations {
		return protocompile.SearchResult{}, errTooMany
	}

	file.SourceCodeInfo = nil
	return protocompile.SearchResult{Proto: file}, prepareMessages(file.MessageType)
}

// prepareMessages checks their size, and fills in the JSON names, which generated code leaves out of its
// descriptors and the compiler expects.
func prepareMessages(messages []*descriptorpb.DescriptorProto) error {
	for _, m := range messages {
		if len(m.OneofDecl) > maxOneofs {
			return errOneofs
		}

		for _, f := range m.Field {
			if f.JsonName != nil {
				continue
			}

			words := strings.Split(f.GetName(), "_")
			for i, word := range words {
				if i > 0 && word != "" {
					words[i] = strings.ToUpper(word[:1]) + word[1:]
				}
			}
			f.JsonName = new(strings.Join(words, ""))
		}

		if err := prepareMessages(m.NestedType); err != nil {
			return err
		}
	}
	return nil
}

var (
	errTooMany = fmt.Errorf("the file has more than %d declarations", maxDeclarations)
	errOneofs  = fmt.Errorf("a message has more than %d oneofs and optional fields", maxOneofs)
)

func countMessages(m protoreflect.Message) int {
	count := 1
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if f.IsList() && f.Message() != nil {
			for i := range v.List().Len() {
				count += countMessages(v.List().Get(i).Message())
			}
		}
		return true
	})
	return count
}

// loadText checks the limits before the compiler, which has none, sees a text.
func loadText(text string) (none protocompile.SearchResult, _ error) {
	depth, declarations := 0, 0
	var oneofs [source.MaxDepth + 2]int // of the blocks that are open

	for rest := text; rest != ""; {
		c := rest[0]
		rest = rest[1:]
		switch {
		case c == '/' && strings.HasPrefix(rest, "/"):
			_, rest, _ = strings.Cut(rest, "\n")
		case c == '/' && strings.HasPrefix(rest, "*"):
			_, rest, _ = strings.Cut(rest[1:], "*/")
		case c == '"' || c == '\'':
			rest = skipString(rest, c)
		case c == '{' || c == '[' || c == '<':
			depth++
			declarations++
			oneofs[depth] = 0
		case c == 'o' && (strings.HasPrefix(rest, "ptional") || strings.HasPrefix(rest, "neof")):
			oneofs[depth]++
			if oneofs[depth] > maxOneofs {
				return none, errOneofs
			}
		case c == '}' || c == ']' || c == '>':
			depth = max(depth-1, 0)
		case c == ';' || c == ',':
			declarations++
		}
		if depth > source.MaxDepth {
			return none, fmt.Errorf("the file is nested more than %d levels deep", source.MaxDepth)
		}
	}

	if declarations > maxDeclarations {
		return none, errTooMany
	}

	if file := withMapEntries(text); file != nil {
		return protocompile.SearchResult{Proto: file}, nil
	}
	return protocompile.SearchResult{Source: strings.NewReader(text)}, nil
}

func skipString(rest string, quote byte) string {
	for i := 0; i < len(rest); i++ {
		switch rest[i] {
		case '\\':
			i++
		case quote, '\n':
			return rest[i+1:]
		}
	}
	return ""
}

func printFile(file protoreflect.FileDescriptor) (_ string, err error) {
	defer func() {
		if recover() != nil { // the printer trusts descriptors to be what a compiler writes
			err = errors.New("the descriptor is malformed")
		}
	}()

	var text strings.Builder
	err = (&protoprint.Printer{Compact: true, ForceFullyQualifiedNames: true}).PrintProtoFile(file, &text)
	return text.String(), err
}

// Text is the schema as it was written, or what its descriptor says.
func (s *Schema) Text() string { return s.text }

// Given is the schema as it came, if that was as a descriptor. It is worth keeping: the positions of
// nested messages, by which records name their type, may not survive the way through text.
func (s *Schema) Given() string { return s.serialized }

// Serialized is the file's descriptor in base64.
func (s *Schema) Serialized() (string, error) {
	file := protodesc.ToFileDescriptorProto(s.file)
	file.Name = new("default")
	if s.lax {
		dropUnknownOptions(file.ProtoReflect())
		s.dropMissingImports(file)
	}

	raw, err := proto.MarshalOptions{Deterministic: true}.Marshal(file)
	return base64.StdEncoding.EncodeToString(raw), err
}

// Forms returns the file without comments, and the same with imports and fields in order. Messages stay
// where they are, since records name them by their position.
func (s *Schema) Forms() (exact, normal string, err error) {
	if exact, err = printFile(s.file); err != nil {
		return "", "", err
	}

	file := protodesc.ToFileDescriptorProto(s.file)
	if len(file.PublicDependency)+len(file.WeakDependency) == 0 { // those are positions in the list
		slices.Sort(file.Dependency)
	}
	sortFields(file.MessageType)

	sorted, err := s.compile(protocompile.SearchResult{Proto: file})
	if err == nil {
		normal, err = printFile(sorted)
	}
	return exact, normal, err
}

// sortFields orders by number, and keeps the fields of a oneof together.
func sortFields(messages []*descriptorpb.DescriptorProto) {
	for _, m := range messages {
		lowest := map[int32]int32{}
		for _, f := range m.Field {
			if n, ok := lowest[f.GetOneofIndex()]; f.OneofIndex != nil && (!ok || f.GetNumber() < n) {
				lowest[f.GetOneofIndex()] = f.GetNumber()
			}
		}

		group := func(f *descriptorpb.FieldDescriptorProto) int32 {
			if f.OneofIndex != nil {
				return lowest[f.GetOneofIndex()]
			}
			return f.GetNumber()
		}

		slices.SortFunc(m.Field, func(a, b *descriptorpb.FieldDescriptorProto) int {
			return cmp.Or(cmp.Compare(group(a), group(b)), cmp.Compare(a.GetNumber(), b.GetNumber()))
		})
		sortFields(m.NestedType)
	}
}
