package api

import (
	"net/http"
	"slices"
	"strconv"

	"thermocline/cmd/admin/gate"
	"thermocline/cmd/console/survey"
	"thermocline/cmd/registry"
	"thermocline/metadata/schema"
)

type subjectName struct {
	Subject string `path:"subject" json:"-"`
}

type newSchema struct {
	subjectName
	// Type is AVRO, PROTOBUF or JSON.
	Type       string            `json:"type"`
	Text       string            `json:"text"`
	References []SchemaReference `json:"references,omitempty"`
}

// schema refuses a wrong type and an empty text itself, since the registry has other names for those fields.
func (n *newSchema) schema() (schema.Schema, error) {
	s := schema.Schema{Type: schema.Type(n.Type), Text: n.Text}
	for _, r := range n.References {
		s.References = append(s.References, schema.Reference(r))
	}

	if !slices.Contains([]schema.Type{"", schema.Avro, schema.Protobuf, schema.JSON}, s.Type) {
		return s, schema.Errorf(schema.InvalidSchema, "type: expected AVRO, PROTOBUF or JSON, found %.40q", s.Type)
	}
	if s.Text == "" {
		return s, schema.Errorf(schema.InvalidSchema, "text: expected the schema, found nothing")
	}
	return s, nil
}

// editSubject runs edit with the caller's rights, and gives the registry's refusals their HTTP status.
func (c *call) editSubject(subject string, edit func(*registry.Editor) error) error {
	editor, err := registry.NewEditor(c.ctx, registry.EditorOptions{
		Caller:  c.Caller,
		Request: c.r,
		Log:     c.station.Schemas(),
		Subject: subject,
		Lax:     c.station.LaxSchemas(),
	})
	if err == nil {
		err = edit(editor)
	}

	status := schema.CodeOf(err).Status()
	if status >= http.StatusBadRequest && status < http.StatusInternalServerError {
		return gate.Refuse(status, "%v", err)
	}
	return err
}

func registerSchema(c *call, in newSchema) (out SchemaVersion, _ error) {
	err := c.editSubject(in.Subject, func(e *registry.Editor) error {
		s, err := in.schema()
		if err != nil {
			return err
		}

		v, err := e.Register(s)
		if err == nil {
			out = versionOf(v)
		}
		return err
	})
	return out, err
}

// Compatibility tells whether a subject's level allows a schema. A new subject takes any valid one.
type Compatibility struct {
	Compatible bool `json:"compatible"`
	// Reasons say why it is not.
	Reasons survey.List[string] `json:"reasons"`
}

func checkSchema(c *call, in newSchema) (out Compatibility, _ error) {
	err := c.editSubject(in.Subject, func(e *registry.Editor) error {
		s, err := in.schema()
		if err != nil {
			return err
		}

		reasons, err := e.Check(s)
		out = Compatibility{Compatible: len(reasons) == 0, Reasons: reasons}
		return err
	})
	return out, err
}

type levelChange struct {
	subjectName
	// Level is BACKWARD, FORWARD or FULL, each also with _TRANSITIVE, or NONE.
	Level string `json:"level"`
}

func setSchemaLevel(c *call, in levelChange) (Nothing, error) {
	return Nothing{}, c.editSubject(in.Subject, func(e *registry.Editor) error { return e.SetLevel(in.Level) })
}

// DeletedVersions are soft-deleted: their ids still resolve, so records can be decoded.
type DeletedVersions struct {
	Versions survey.List[int32] `json:"versions"`
}

func deleteSubject(c *call, in subjectName) (DeletedVersions, error) {
	const allVersions = 0
	return c.deleteVersions(in.Subject, allVersions)
}

type subjectVersion struct {
	subjectName
	// Version is a number.
	Version string `path:"version" json:"-"`
}

func deleteSchemaVersion(c *call, in subjectVersion) (DeletedVersions, error) {
	version, err := strconv.ParseInt(in.Version, 10, 32)
	if err != nil || version < 1 {
		return DeletedVersions{}, invalid("the version: expected a number from 1 on, found %.40q", in.Version)
	}
	return c.deleteVersions(in.Subject, int32(version))
}

func (c *call) deleteVersions(subject string, version int32) (out DeletedVersions, _ error) {
	err := c.editSubject(subject, func(e *registry.Editor) (err error) {
		out.Versions, err = e.Delete(version)

		// The registry would advise a parameter that these routes do not have.
		if code := schema.CodeOf(err); code == schema.SubjectSoftDeleted || code == schema.VersionSoftDeleted {
			return schema.Errorf(code, "it is soft-deleted already: to remove it for good, use `thermocline schema delete --permanent`")
		}
		return err
	})
	return out, err
}
