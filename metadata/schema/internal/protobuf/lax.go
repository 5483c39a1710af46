package protobuf

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile/reporter"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

// harmless are parts of the compiler's complaints about rules that protoc has and Confluent's parser
// lacks. None of them bears on how a record is encoded. The library has no codes for its errors; if it
// rewords one, that mistake is refused again, and TestLaxSchemas fails.
var harmless = []string{
	"unknown extension",
	"was already imported",
	"JSON name",
	"camel-case name",
	"using a reserved name",
	"is already reserved",
	"which is in reserved range",
	"reserved ranges overlap",
	"use allow_alias option",
	"allow_alias is true but no values are aliases",
	"have numeric value zero",
	"cannot use closed enum",
	"proto2 requires explicit 'optional' label",
	"default values are not allowed in proto3",
	"default value is not allowed on fields with implicit presence",
	"packed option is only allowed on",
	"can specify a jstype",
	"optimize_for=LITE_RUNTIME",
}

// quoted matches what a complaint cites from the file, which must not pass for the compiler's own words.
var quoted = regexp.MustCompile(`"(\\.|[^"\\])*"`)

// handler returns what takes the complaints of one step. It ends the step at the first that counts.
func (c *compilation) handler() *reporter.Handler {
	judge := func(complaint reporter.ErrorWithPos) error {
		words := quoted.ReplaceAllString(complaint.Unwrap().Error(), "")
		says := func(part string) bool { return strings.Contains(words, part) }
		if c.lax && slices.ContainsFunc(harmless, says) {
			return nil
		}
		return complaint
	}
	return reporter.NewHandler(reporter.NewReporter(judge, nil))
}

// isFatal tells whether a step has failed. One that had only harmless complaints returns its result
// together with ErrInvalidSource.
func isFatal(err error) bool {
	return err != nil && !errors.Is(err, reporter.ErrInvalidSource)
}

// eachMessage visits messages and those that are declared within them.
func eachMessage(messages []*descriptorpb.DescriptorProto, visit func(*descriptorpb.DescriptorProto)) {
	for _, m := range messages {
		visit(m)
		eachMessage(m.NestedType, visit)
	}
}

// separateJSONNames gives a field its declared name in JSON if its JSON name is the declared name of
// another. Otherwise the value of userId would be encoded into user_id.
func separateJSONNames(file *descriptorpb.FileDescriptorProto) {
	eachMessage(file.MessageType, func(m *descriptorpb.DescriptorProto) {
		declared := map[string]bool{}
		for _, f := range m.Field {
			declared[f.GetName()] = true
		}

		for _, f := range m.Field {
			if declared[f.GetJsonName()] {
				f.JsonName = f.Name
			}
		}
	})
}

// unpackSingleFields removes the option packed where it means nothing. The library panics when it
// complains of that option on a field without a label.
func unpackSingleFields(file *descriptorpb.FileDescriptorProto) {
	eachMessage(file.MessageType, func(m *descriptorpb.DescriptorProto) {
		for _, f := range m.Field {
			if f.Options != nil && f.GetLabel() != descriptorpb.FieldDescriptorProto_LABEL_REPEATED {
				f.Options.Packed = nil
			}
		}
	})
}

// separateEnumValues gives each enum value a name of its own until restore is called. For protoc, enums
// that stand side by side may not both have a value UNKNOWN. For Java they may, and the linker cannot be
// told to go on after that complaint.
func separateEnumValues(file *descriptorpb.FileDescriptorProto) (restore func()) {
	enums := slices.Clone(file.EnumType)
	eachMessage(file.MessageType, func(m *descriptorpb.DescriptorProto) {
		enums = append(enums, m.EnumType...)
	})

	names := map[*descriptorpb.EnumValueDescriptorProto]*string{}
	for _, enum := range enums {
		for _, value := range enum.Value {
			names[value] = value.Name
			value.Name = new(fmt.Sprintf("%s in %s", value.GetName(), enum.GetName()))
		}
	}

	return func() {
		for value, name := range names {
			value.Name = name
		}
	}
}

// dropUnknownOptions removes the options that a lax compilation could not interpret. A client that
// builds its types from a descriptor would try that again, and fail.
func dropUnknownOptions(part protoreflect.Message) {
	if unknown := part.Descriptor().Fields().ByName("uninterpreted_option"); unknown != nil {
		part.Clear(unknown)
	}

	for _, inner := range partsOf(part) {
		dropUnknownOptions(inner)
	}
}

// dropMissingImports removes the imports that a lax compilation has replaced with empty files. A client
// would look for them among the references.
func (s *Schema) dropMissingImports(file *descriptorpb.FileDescriptorProto) {
	declared := s.file.Imports()
	file.Dependency, file.PublicDependency, file.WeakDependency = nil, nil, nil

	for i := range declared.Len() {
		imported := declared.Get(i)
		_, given := s.files[imported.Path()]
		missing := !given && imported.Package() == "" // each built-in file has a package
		if missing || slices.Contains(file.Dependency, imported.Path()) {
			continue
		}

		if imported.IsPublic {
			file.PublicDependency = append(file.PublicDependency, int32(len(file.Dependency)))
		}
		file.Dependency = append(file.Dependency, imported.Path())
	}
}
