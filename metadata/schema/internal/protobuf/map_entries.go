package protobuf

import (
	"slices"
	"strings"

	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"google.golang.org/protobuf/types/descriptorpb"
)

// withMapEntries returns the descriptor of a text that declares a map as a list of messages with the option
// map_entry, and nil for any other. Clients that print a schema from its descriptor write maps so, and
// the compiler takes that only from a descriptor.
func withMapEntries(text string) *descriptorpb.FileDescriptorProto {
	if !strings.Contains(text, "map_entry") {
		return nil
	}

	errs := reporter.NewHandler(nil)
	tree, err := parser.Parse(rootName, strings.NewReader(text), errs)
	if err != nil { // the compiler reports it
		return nil
	}

	parsed, err := parser.ResultFromAST(tree, false, errs)
	if err != nil || !markMapEntries(parsed.FileDescriptorProto().MessageType) {
		return nil
	}
	return parsed.FileDescriptorProto()
}

func markMapEntries(messages []*descriptorpb.DescriptorProto) (found bool) {
	for _, m := range messages {
		i := slices.IndexFunc(m.GetOptions().GetUninterpretedOption(), func(o *descriptorpb.UninterpretedOption) bool {
			return len(o.Name) == 1 && o.Name[0].GetNamePart() == "map_entry" && !o.Name[0].GetIsExtension() && o.GetIdentifierValue() == "true"
		})
		if i >= 0 {
			m.Options.UninterpretedOption = slices.Delete(m.Options.UninterpretedOption, i, i+1)
			m.Options.MapEntry = new(true)
		}
		found = markMapEntries(m.NestedType) || found || i >= 0
	}
	return found
}
