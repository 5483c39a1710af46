package registry

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"thermocline/ingest/acl"
	"thermocline/metadata/schema"
)

// described is a schema in a response.
type described struct {
	Subject string `json:"subject,omitempty"`
	Version int32  `json:"version,omitempty"`
	ID      int32  `json:"id"`
	GUID    string `json:"guid,omitempty"`
	schema.Schema
	Deleted bool `json:"deleted,omitempty"`
}

func (c *call) describe(s *schema.State, v schema.Version) (out described, err error) {
	out = described{Subject: v.Subject, Version: v.Version, ID: v.ID, GUID: v.GUID.String(), Schema: v.Schema, Deleted: v.Deleted}
	if out.Type == schema.Avro { // clients from before the other formats refuse the member
		out.Type = ""
	}

	switch {
	case c.query.Get("format") != "serialized" || v.Type != schema.Protobuf:
	case v.Descriptor != "":
		out.Text = v.Descriptor
	default:
		err = c.parsing(func() (err error) {
			out.Text, err = s.Serialized(v.Definition)
			return err
		})
	}
	return out, err
}

// read responds from the present state.
func read[T any](c *call, from func(*schema.State) (T, error)) (out T, _ error) {
	err := c.log.Read(c.ctx, func(s *schema.State) (err error) {
		out, err = from(s)
		return err
	})
	return out, err
}

func textOf(get func(*call) (any, error)) func(*call) (any, error) {
	return func(c *call) (any, error) {
		out, err := get(c)
		if err != nil {
			return nil, err
		}
		return plainText(out.(described).Text), nil
	}
}

// find returns the schema that the path names, if the caller may read it.
func (c *call) find() (*schema.Definition, *schema.State, error) {
	tag := schema.Tag{GUID: c.r.PathValue("guid")}
	if tag.GUID == "" {
		id, err := strconv.ParseInt(c.r.PathValue("id"), 10, 32)
		tag.ID = int32(id)
		if err != nil {
			return nil, nil, schema.Errorf(schema.SchemaNotFound, "expected a schema's id, found %.40q", c.r.PathValue("id"))
		}

		// Each context counts its ids by itself, so the caller would decode its records with another schema.
		if subject := c.query.Get("subject"); namesOtherContext(subject) {
			return nil, nil, schema.Errorf(schema.SchemaNotFound, "%s not found in the context of %.100q: this registry has only the default context", tag, subject)
		}
	}

	d, s, err := c.log.Find(c.ctx, tag)
	if err != nil || s.Visible(d.ID, c.mayRead) {
		return d, s, err
	}

	// Another broker may just have added it to one of the caller's subjects.
	visible, err := read(c, func(s *schema.State) (bool, error) { return s.Visible(d.ID, c.mayRead), nil })
	if err == nil && !visible {
		err = c.refuse("DESCRIBE on a topic whose subject has " + tag.String())
	}
	return d, s, err
}

// namesOtherContext tells a subject such as ":.shop:orders-value" from one of the default context, such as ":.:orders-value".
func namesOtherContext(subject string) bool {
	qualified, ok := strings.CutPrefix(subject, ":.")
	name, _, _ := strings.Cut(qualified, ":")
	return ok && name != ""
}

func getSchema(c *call) (any, error) {
	d, s, err := c.find()
	if err != nil {
		return nil, err
	}
	return c.describe(s, schema.Version{Definition: d})
}

func listIDs(c *call) (any, error) {
	d, _, err := c.find()
	if err != nil {
		return nil, err
	}
	return []map[string]any{{"context": ".", "id": d.ID}}, nil
}

func (c *call) places() ([]schema.Place, error) {
	d, _, err := c.find()
	if err != nil {
		return nil, err
	}

	return read(c, func(s *schema.State) (places []schema.Place, _ error) {
		if _, err := s.Find(schema.Tag{ID: d.ID}); err != nil {
			return nil, err
		}
		for _, v := range s.Uses(d.ID) {
			if (!v.Deleted || c.flag("deleted")) && c.mayRead(v.Subject) {
				places = append(places, v.Place)
			}
		}
		return places, nil
	})
}

func listVersionsOfSchema(c *call) (any, error) {
	places, err := c.places()
	return page(c, places), err
}

func listSubjectsOfSchema(c *call) (any, error) {
	places, err := c.places()
	var subjects []string
	for _, at := range places {
		subjects = append(subjects, at.Subject)
	}
	slices.Sort(subjects)
	return page(c, slices.Compact(subjects)), err
}

func (c *call) withDeleted() bool { return c.flag("deleted") || c.flag("deletedOnly") }

func (c *call) subjects(s *schema.State) []string {
	prefix := strings.TrimPrefix(strings.TrimPrefix(c.query.Get("subjectPrefix"), ":*:"), ":.:")
	return slices.DeleteFunc(s.Subjects(c.withDeleted()), func(name string) bool { return !strings.HasPrefix(name, prefix) || !c.mayRead(name) })
}

func listSubjects(c *call) (any, error) {
	return read(c, func(s *schema.State) ([]string, error) {
		return page(c, slices.DeleteFunc(c.subjects(s), func(name string) bool {
			_, deleted := s.Versions(name, false)
			return c.flag("deletedOnly") && deleted == nil
		})), nil
	})
}

func listSchemas(c *call) (any, error) {
	return read(c, func(s *schema.State) ([]described, error) {
		var all []schema.Version
		for _, name := range c.subjects(s) {
			versions, _ := s.Versions(name, c.withDeleted()) // none, if it was just deleted
			if c.flag("latestOnly") {
				versions = versions[max(len(versions)-1, 0):]
			}
			all = append(all, versions...)
		}

		out := []described{}
		for _, v := range page(c, all) {
			d, err := c.describe(s, v)
			if err != nil {
				return nil, err
			}
			out = append(out, d)
		}
		return out, nil
	})
}

func listVersions(c *call) (any, error) {
	if err := c.need(acl.Describe, c.subject); err != nil {
		return nil, err
	}

	return read(c, func(s *schema.State) (numbers []int32, _ error) {
		versions, err := s.Versions(c.subject, c.withDeleted())
		for _, v := range versions {
			if v.Deleted || !c.flag("deletedOnly") {
				numbers = append(numbers, v.Version)
			}
		}
		return page(c, numbers), err
	})
}

// readable returns a version of a subject that the caller may read, or that such a subject refers to.
func (c *call) readable(s *schema.State, at schema.Place, deleted bool) (schema.Version, error) {
	v, err := s.Version(at, deleted)
	if c.mayRead(at.Subject) || err == nil && slices.ContainsFunc(s.Referrers(v.Place), func(id int32) bool { return s.Visible(id, c.mayRead) }) {
		return v, err
	}
	return schema.Version{}, c.need(acl.Describe, at.Subject)
}

func getVersion(c *call) (any, error) {
	return read(c, func(s *schema.State) (described, error) {
		v, err := c.readable(s, schema.Place{Subject: c.subject, Version: c.version}, c.flag("deleted"))
		if err != nil {
			return described{}, err
		}
		return c.describe(s, v)
	})
}

// getByMetadata finds the latest version whose metadata has some properties.
func getByMetadata(c *call) (any, error) {
	if err := c.need(acl.Describe, c.subject); err != nil {
		return nil, err
	}

	return read(c, func(s *schema.State) (described, error) {
		versions, err := s.Versions(c.subject, c.flag("deleted"))
		if err != nil {
			return described{}, err
		}

		for _, v := range slices.Backward(versions) {
			var metadata struct{ Properties map[string]string }
			fits := json.Unmarshal(v.Metadata, &metadata) == nil
			values := c.query["value"]
			for i, key := range c.query["key"] {
				fits = fits && i < len(values) && metadata.Properties[key] == values[i]
			}
			if fits {
				return c.describe(s, v)
			}
		}
		return described{}, schema.Errorf(schema.SchemaNotFound, "no version of subject '%s' has these properties in its metadata", c.subject)
	})
}

func listReferrers(c *call) (any, error) {
	if err := c.need(acl.Describe, c.subject); err != nil {
		return nil, err
	}

	return read(c, func(s *schema.State) ([]int32, error) {
		v, err := s.Version(schema.Place{Subject: c.subject, Version: c.version}, true)
		return page(c, slices.DeleteFunc(s.Referrers(v.Place), func(id int32) bool {
			return !slices.ContainsFunc(s.Uses(id), func(by schema.Version) bool { return !by.Deleted })
		})), err
	})
}
