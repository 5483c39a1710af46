package registry

import (
	"fmt"

	"github.com/google/uuid"

	"thermocline/ingest/acl"
	"thermocline/ingest/audit"
	"thermocline/metadata/schema"
)

// request reads the schema in a body, for a caller who has a right to the subject.
func (c *call) request(op acl.Operation) (r schema.Request, err error) {
	var body struct {
		schema.Schema
		ID      int32  `json:"id"`
		Version int32  `json:"version"`
		GUID    string `json:"guid"`
	}
	if err = c.need(op, c.subject); err == nil {
		err = c.readBody(&body)
	}

	r = schema.Request{
		Subject:   c.subject,
		Schema:    body.Schema,
		Normalize: c.flag("normalize"),
		ID:        body.ID,
		Version:   body.Version,
		Lax:       c.lax,
	}
	if err == nil && body.GUID != "" {
		if r.GUID, err = uuid.Parse(body.GUID); err != nil {
			err = schema.Errorf(schema.InvalidSchema, "guid: expected a UUID, found %.60q", body.GUID)
		}
	}
	return r, err
}

// decide runs work on a request whose references the caller may read: a reference makes them readable.
func (c *call) decide(s *schema.State, r schema.Request, work func() error) error {
	for _, ref := range r.References {
		if _, err := c.readable(s, schema.Place{Subject: ref.Subject, Version: ref.Version}, true); schema.CodeOf(err) == forbidden {
			return err
		}
	}
	return c.parsing(work)
}

// change stores a change, and has it in the audit log before the response leaves.
func (c *call) change(decide func(*schema.State) (*schema.Proposal, error), detail func(schema.Change) string) (schema.Change, error) {
	var last *schema.Proposal
	stored, err := c.log.Change(c.ctx, func(s *schema.State) (_ *schema.Proposal, err error) {
		last, err = decide(s)
		return last, err
	})

	switch {
	case err == nil && stored.Op != "":
		c.audit(audit.Done, detail(stored))
	case schema.CodeOf(err) == schema.StoreFailed && last != nil:
		c.audit(audit.Unknown, detail(last.Change))
	}
	return stored, err
}

func register(c *call) (any, error) {
	r, err := c.request(acl.Write)
	if err != nil {
		return nil, err
	}

	v, err := c.addVersion(r)
	if err != nil {
		return nil, err
	}

	if v.Type == schema.Protobuf && r.Text != v.Text { // a client may keep this in place of the descriptor that it sent
		v.Definition = new(*v.Definition)
		v.Text = r.Text
	}
	return c.describe(c.log.Cached(), v)
}

// addVersion returns the version that has a request's schema, which it stores unless the subject has it.
func (c *call) addVersion(r schema.Request) (schema.Version, error) {
	var v schema.Version
	stored, err := c.change(func(s *schema.State) (p *schema.Proposal, _ error) {
		err := c.decide(s, r, func() (err error) {
			v, p, err = s.Register(r)
			return err
		})
		return p, err
	}, func(ch schema.Change) string {
		return fmt.Sprintf("version %d, id %d", ch.Versions[0], ch.Definition.ID)
	})
	if err != nil {
		return schema.Version{}, err
	}

	if stored.Definition != nil {
		v = schema.Version{Place: schema.Place{Subject: c.subject, Version: stored.Versions[0]}, Definition: stored.Definition}
	}
	return v, nil
}

func lookUp(c *call) (any, error) {
	r, err := c.request(acl.Describe)
	if err != nil {
		return nil, err
	}

	return read(c, func(s *schema.State) (described, error) {
		var v schema.Version
		err := c.decide(s, r, func() (err error) {
			v, err = s.Lookup(r, c.flag("deleted"))
			return err
		})
		if err != nil {
			return described{}, err
		}
		return c.describe(s, v)
	})
}

func check(c *call) (any, error) {
	r, err := c.request(acl.Describe)
	if err != nil {
		return nil, err
	}

	reasons, err := c.incompatibilities(r)
	if err != nil {
		return nil, err
	}

	out := map[string]any{"is_compatible": len(reasons) == 0}
	if c.flag("verbose") {
		out["messages"] = append([]string{}, reasons...)
	}
	return out, nil
}

// incompatibilities returns why the subject's level would refuse a request's schema.
func (c *call) incompatibilities(r schema.Request) ([]string, error) {
	return read(c, func(s *schema.State) (reasons []string, _ error) {
		err := c.decide(s, r, func() (err error) {
			reasons, err = s.Check(r, c.version)
			return err
		})
		return reasons, err
	})
}

func remove(c *call) (any, error) {
	versions, err := c.deleteVersions(c.version)
	if err != nil || c.version == 0 {
		return versions, err
	}
	return versions[0], nil
}

// deleteVersions deletes one version of the subject, or all if version is 0.
func (c *call) deleteVersions(version int32) ([]int32, error) {
	if err := c.need(acl.Delete, c.subject); err != nil {
		return nil, err
	}

	stored, err := c.change(func(s *schema.State) (*schema.Proposal, error) {
		return s.Delete(schema.Place{Subject: c.subject, Version: version}, c.flag("permanent"))
	}, func(ch schema.Change) string {
		return fmt.Sprintf("versions %v, permanent %t", ch.Versions, c.flag("permanent"))
	})
	return stored.Versions, err
}
