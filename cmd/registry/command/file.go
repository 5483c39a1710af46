package command

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"thermocline/cmd/cli"
	"thermocline/cmd/text"
	"thermocline/metadata/schema"
)

func subjectAndFile(cmd *cobra.Command, args []string) error {
	if len(args) < 1 || len(args) > 2 {
		return fmt.Errorf("name a subject and a file, as in: %s orders-value order.avsc", cmd.CommandPath())
	}
	return nil
}

// fileFlags say how a schema's file is sent.
type fileFlags struct {
	kind       string
	encoding   string
	references []string
	normalize  bool
}

func addFileFlags(cmd *cobra.Command) *fileFlags {
	f := &fileFlags{}
	cmd.Flags().StringVar(&f.kind, "type", "", "avro, protobuf or json (default: as the file's name or content says)")
	cmd.Flags().StringVar(&f.encoding, "encoding", text.Auto, "the file's: auto (UTF-8 or UTF-16, or what a byte-order mark says), windows-1252 or another code page")
	cmd.Flags().StringArrayVar(&f.references, "reference", nil, "`NAME=SUBJECT[:VERSION]`: where an Avro type, a Protobuf import or a $ref is registered; may be repeated")
	cmd.Flags().BoolVar(&f.normalize, "normalize", false, "count schemas as equal that differ only in the order of keys, imports or Protobuf fields")
	cli.CompleteValues(cmd, map[string][]string{"type": {"avro", "protobuf", "json"}})
	return f
}

// read reads the file that is named, or else standard input.
func (f *fileFlags) read(cmd *cobra.Command, files []string) (s schema.Schema, err error) {
	if err := text.CheckEncoding(f.encoding); err != nil {
		return s, fmt.Errorf("--encoding: %w", err)
	}

	name, from := "standard input", cmd.InOrStdin()
	if len(files) > 0 && files[0] != "-" {
		file, err := os.Open(files[0])
		if err != nil {
			return s, err
		}
		defer func() { _ = file.Close() }() // it is only read
		name, from = files[0], file
	}
	const limit = 4 * schema.MaxBytes // UTF-32 takes that much
	raw, err := io.ReadAll(io.LimitReader(from, limit+1))
	if len(raw) > limit {
		return s, fmt.Errorf("%s is larger than a schema may be, which is %d bytes", name, schema.MaxBytes)
	}
	if err == nil {
		s.Text, err = text.DecodeAs(raw, f.encoding)
	}
	if err != nil {
		return s, fmt.Errorf("%s: %w", name, err)
	}

	// Parsers end a comment only at LF. Where lines end with CR alone, it would swallow the whole schema.
	if !strings.Contains(s.Text, "\n") && strings.Contains(s.Text, "//") {
		s.Text = strings.ReplaceAll(s.Text, "\r", "\n")
	}

	if s.Type = cmp.Or(schema.Type(strings.ToUpper(f.kind)), typeOf(name, s.Text)); !slices.Contains([]schema.Type{schema.Avro, schema.Protobuf, schema.JSON}, s.Type) {
		return s, fmt.Errorf("say with --type whether %s is avro, protobuf or json", name)
	}
	for _, reference := range f.references {
		r := schema.Reference{Version: schema.Latest}
		if r.Name, r.Subject, _ = strings.Cut(reference, "="); r.Name == "" || r.Subject == "" {
			return s, fmt.Errorf("--reference: expected NAME=SUBJECT or NAME=SUBJECT:VERSION, found %q", reference)
		}
		if colon := strings.LastIndexByte(r.Subject, ':'); colon > 0 {
			if version, err := strconv.ParseInt(strings.Replace(r.Subject[colon+1:], "latest", "-1", 1), 10, 32); err == nil {
				r.Subject, r.Version = r.Subject[:colon], int32(version)
			}
		}
		s.References = append(s.References, r)
	}
	return s, nil
}

// leadingComments matches what stands before a schema, such as a licence. Avro and Protobuf write it alike.
var leadingComments = regexp.MustCompile(`^(\s|//[^\r\n]*|(?s:/\*.*?\*/))*`)

// typeOf returns nothing where both Avro and JSON Schema would take the text, as {"type": "string"}.
func typeOf(name, content string) schema.Type {
	if t := map[string]schema.Type{".avsc": schema.Avro, ".proto": schema.Protobuf}[strings.ToLower(filepath.Ext(name))]; t != "" {
		return t
	}

	content = leadingComments.ReplaceAllString(strings.TrimSpace(content), "")
	if content != "" && !strings.ContainsAny(content[:1], `{["`) {
		return schema.Protobuf
	}

	var top map[string]any
	switch err := json.Unmarshal([]byte(content), &top); {
	case top["$schema"] != nil, top["type"] == "object", top["properties"] != nil && top["fields"] == nil:
		return schema.JSON
	case err != nil, top["name"] != nil: // Avro's parser tells what is wrong with the JSON
		return schema.Avro
	}
	return ""
}
