package registry

import (
	"context"
	"net/http"

	"thermocline/cmd/admin/gate"
	"thermocline/ingest/acl"
	"thermocline/metadata/schema"
	"thermocline/tiering/schemalog"
)

// Editor changes one subject for a caller whom another port has let in. It needs the same rights,
// and writes the same audit events, as the registry's own routes. Refusals are schema.Errors.
type Editor struct{ call call }

// EditorOptions say who changes which subject.
type EditorOptions struct {
	Caller *gate.Caller
	// Request's pattern is the action in the audit log.
	Request *http.Request
	Log     *schemalog.Log
	Subject string
	// Lax is that of Options.
	Lax bool
}

// NewEditor returns the editor of one request. Its user bounds how many work at once.
func NewEditor(ctx context.Context, o EditorOptions) (*Editor, error) {
	if err := schema.CheckSubject(o.Subject); err != nil {
		return nil, err
	}

	own := gate.NewPlaces(1, 1)
	return &Editor{call{Caller: o.Caller, ctx: ctx, r: o.Request, log: o.Log, parses: own, lax: o.Lax, subject: o.Subject}}, nil
}

func (e *Editor) request(s schema.Schema) schema.Request {
	return schema.Request{Subject: e.call.subject, Schema: s, Lax: e.call.lax}
}

// Register returns the version that has the schema, which is a new one unless the subject had it.
func (e *Editor) Register(s schema.Schema) (schema.Version, error) {
	if err := e.call.need(acl.Write, e.call.subject); err != nil {
		return schema.Version{}, err
	}
	return e.call.addVersion(e.request(s))
}

// Check returns why the subject's compatibility level would refuse a schema, or nothing.
func (e *Editor) Check(s schema.Schema) ([]string, error) {
	if err := e.call.need(acl.Describe, e.call.subject); err != nil {
		return nil, err
	}
	return e.call.incompatibilities(e.request(s))
}

// Delete soft-deletes one version, or all if version is 0, and returns their numbers.
func (e *Editor) Delete(version int32) ([]int32, error) { return e.call.deleteVersions(version) }

// SetLevel gives the subject a compatibility level of its own.
func (e *Editor) SetLevel(name string) error {
	if err := e.call.need(acl.AlterConfigs, e.call.subject); err != nil {
		return err
	}

	level, err := schema.ParseLevel(name)
	if err != nil {
		return err
	}
	return e.call.configure(func(config *schema.Config) { config.Level = level })
}
