package protobuf

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile"
	"github.com/bufbuild/protocompile/linker"
	"github.com/bufbuild/protocompile/options"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

// metaFile defines the options with which Confluent's converters mark decimals, small integers and tags.
const metaFile = "confluent/meta.proto"

var metaOption = regexp.MustCompile(`^\.?confluent\.(file|message|field|enum|enum_value)_meta$`)

var errNoImport = errors.New("is neither built in nor among the references")

// compilation links one file with all that it imports. It takes the library's steps one by one, since
// the library's Compiler can neither add an import nor go on after a mistake.
type compilation struct {
	allowances
	// given has the texts of the references, by name.
	given   map[string]string
	symbols linker.Symbols
	// linked has the imports so far. The value is nil for one that is still being linked.
	linked map[string]linker.File
}

func (s *Schema) compile(root protocompile.SearchResult) (file linker.File, err error) {
	defer func() {
		if recover() != nil { // the linker trusts descriptors to be what a compiler writes
			err = errors.New("the descriptor is malformed")
		}
	}()

	c := &compilation{given: s.files, allowances: s.allowances, linked: map[string]linker.File{}}
	file, err = c.link(rootName, root)
	if err != nil {
		return nil, errors.New(strings.NewReplacer(rootName+": ", "", rootName+":", "line ").Replace(err.Error()))
	}
	return file, nil
}

func (c *compilation) link(name string, found protocompile.SearchResult) (linker.File, error) {
	parsed, err := c.parse(name, found)
	if err != nil {
		return nil, err
	}

	imported, err := c.importsOf(parsed.FileDescriptorProto())
	if err != nil {
		return nil, err
	}

	restoreNames := func() {}
	if c.lax {
		separateJSONNames(parsed.FileDescriptorProto())
		restoreNames = separateEnumValues(parsed.FileDescriptorProto())
	}
	file, err := linker.Link(parsed, imported, &c.symbols, c.handler())
	if isFatal(err) {
		return nil, err
	}
	restoreNames()

	if c.lax {
		_, err = options.InterpretOptionsLenient(file)
		unpackSingleFields(parsed.FileDescriptorProto())
	} else {
		_, err = options.InterpretOptions(file, c.handler())
	}
	if err != nil {
		return nil, err
	}

	if err := file.ValidateOptions(c.handler(), &c.symbols); isFatal(err) {
		return nil, err
	}
	file.RemoveAST()
	return file, nil
}

func (c *compilation) parse(name string, found protocompile.SearchResult) (parser.Result, error) {
	if found.Proto != nil {
		file := proto.CloneOf(found.Proto) // linking changes it
		file.Name = &name
		return parser.ResultWithoutAST(file), nil
	}

	tree, err := parser.Parse(name, found.Source, reporter.NewHandler(nil))
	if err != nil {
		return nil, err
	}

	parsed, err := parser.ResultFromAST(tree, true, c.handler())
	if isFatal(err) {
		return nil, err
	}
	return parsed, nil
}

// importsOf links what a file imports. It adds metaFile if the file uses it, since Confluent's
// converters leave that import out.
func (c *compilation) importsOf(file *descriptorpb.FileDescriptorProto) (linker.Files, error) {
	var imported linker.Files
	for _, name := range file.Dependency {
		dependency, err := c.load(name)
		if err != nil {
			return nil, err
		}
		imported = append(imported, dependency)
	}

	if !c.implicitMeta || file.GetPackage() == "confluent" {
		return imported, nil
	}

	names := metaOptions(file.ProtoReflect())
	for _, name := range names {
		// Without the dot, a file of the package io.confluent would look for io.confluent.field_meta.
		name.NamePart = new("." + strings.TrimPrefix(name.GetNamePart(), "."))
	}
	if len(names) == 0 || slices.ContainsFunc(imported, offersMeta) {
		return imported, nil
	}

	meta, err := c.load(metaFile)
	if err != nil {
		return nil, err
	}
	file.Dependency = append(file.Dependency, metaFile)
	return append(imported, meta), nil
}

// offersMeta tells whether an import has the options of metaFile, under whatever name it was registered.
func offersMeta(file linker.File) bool {
	if file.FindDescriptorByName("confluent.field_meta") != nil {
		return true
	}

	for i := range file.Imports().Len() {
		further := file.Imports().Get(i)
		if further.IsPublic && offersMeta(file.FindImportByPath(further.Path())) {
			return true
		}
	}
	return false
}

// metaOptions lists the names of options such as (confluent.field_meta) in a part of a descriptor.
func metaOptions(part protoreflect.Message) []*descriptorpb.UninterpretedOption_NamePart {
	var found []*descriptorpb.UninterpretedOption_NamePart
	name, _ := part.Interface().(*descriptorpb.UninterpretedOption_NamePart)
	if name.GetIsExtension() && metaOption.MatchString(name.GetNamePart()) {
		found = append(found, name)
	}

	for _, inner := range partsOf(part) {
		found = append(found, metaOptions(inner)...)
	}
	return found
}

// partsOf lists the messages directly within a part of a descriptor, without the values of custom options.
func partsOf(whole protoreflect.Message) []protoreflect.Message {
	var parts []protoreflect.Message
	for field, value := range whole.Range {
		switch {
		case field.Message() == nil || field.IsExtension():
		case field.IsList():
			for i := range value.List().Len() {
				parts = append(parts, value.List().Get(i).Message())
			}
		default:
			parts = append(parts, value.Message())
		}
	}
	return parts
}

// load links an import once.
func (c *compilation) load(name string) (linker.File, error) {
	file, seen := c.linked[name]
	switch {
	case file != nil:
		return file, nil
	case seen || name == rootName:
		return nil, fmt.Errorf("the file %q imports itself, directly or not", name)
	}
	c.linked[name] = nil

	found, err := protocompile.WithStandardImports(protocompile.ResolverFunc(c.find)).FindFileByPath(name)
	switch {
	case errors.Is(err, errNoImport) && c.lax:
		// Such a file mostly has options. If it has the type of a field, linking fails there.
		file, err = c.link(name, protocompile.SearchResult{Proto: &descriptorpb.FileDescriptorProto{}})
	case err != nil:
	case found.Desc != nil:
		file, err = linker.NewFileRecursive(found.Desc)
	default:
		file, err = c.link(name, found)
	}
	if err != nil {
		return nil, err
	}

	c.linked[name] = file
	return file, nil
}

func (c *compilation) find(name string) (protocompile.SearchResult, error) {
	if text, given := c.given[name]; given && !strings.HasPrefix(name, "google/protobuf/") {
		return load(text)
	}

	builtIn, err := imports.ReadFile("imports/" + name)
	if err != nil {
		return protocompile.SearchResult{}, fmt.Errorf("the import %q %w", name, errNoImport)
	}
	return protocompile.SearchResult{Source: bytes.NewReader(builtIn)}, nil
}
