package registry

import (
	"cmp"
	"encoding/json"
	"net/http"
	"slices"

	"thermocline/ingest/acl"
	"thermocline/metadata/schema"
)

// shownConfig is a config as GET and DELETE return it. PUT has another name for the level.
type shownConfig struct {
	Level     schema.Level `json:"compatibilityLevel"`
	Normalize *bool        `json:"normalize,omitempty"`
}

type shownMode struct {
	Mode schema.Mode `json:"mode"`
}

func hasLevel(c schema.Config) bool { return c.Level != "" || c.Normalize != nil }

// config returns what is in force. A subject must have a value of its own, unless the request says otherwise.
func (c *call) config(has func(schema.Config) bool, missing schema.Code, what string) (schema.Config, error) {
	if c.subject != "" {
		if err := c.need(acl.Describe, c.subject); err != nil {
			return schema.Config{}, err
		}
	}

	// That nothing is set is an answer which clients need while the store is unavailable, too.
	set := false
	config, err := read(c, func(s *schema.State) (schema.Config, error) {
		set = c.subject == "" || c.flag("defaultToGlobal") || has(s.Config(c.subject, false))
		return s.Config(c.subject, true), nil
	})
	if err == nil && !set {
		err = schema.Errorf(missing, "subject '%.300s' has no %s of its own: add defaultToGlobal=true for the one in force", c.subject, what)
	}
	return config, err
}

func (c *call) configure(change func(*schema.Config)) error {
	_, err := c.change(func(s *schema.State) (*schema.Proposal, error) {
		return s.Configure(c.subject, c.flag("force"), change)
	}, func(ch schema.Change) string {
		text, _ := json.Marshal(ch.Config) // strings and a boolean
		return string(text)
	})
	return err
}

func getConfig(c *call) (any, error) {
	config, err := c.config(hasLevel, schema.LevelNotSet, "compatibility level")
	return shownConfig{config.Level, config.Normalize}, err
}

func putConfig(c *call) (any, error) {
	if err := c.need(acl.AlterConfigs, c.subject); err != nil {
		return nil, err
	}

	var body map[string]any
	if err := c.readBody(&body); err != nil {
		return nil, err
	}

	var set schema.Config
	for key, value := range body {
		var err error
		switch text, _ := value.(string); {
		case key == "compatibility" && value != nil, key == "compatibilityLevel" && value != nil && body["compatibility"] == nil:
			set.Level, err = schema.ParseLevel(text)
		case key == "normalize" && (value == true || value == false):
			set.Normalize = new(value == true)
		case key == "compatibilityLevel": // some clients send back what GET has returned
		case !slices.Contains([]any{nil, "", false}, value):
			err = schema.Errorf(http.StatusUnprocessableEntity, `this registry has the settings "compatibility" and "normalize", and not %.60q with that value`, key)
		}
		if err != nil {
			return nil, err
		}
	}

	if !hasLevel(set) {
		return nil, schema.Errorf(schema.InvalidLevel, `expected "compatibility" or "normalize" in the request's body`)
	}
	return body, c.configure(func(config *schema.Config) {
		config.Level = cmp.Or(set.Level, config.Level)
		config.Normalize = cmp.Or(set.Normalize, config.Normalize)
	})
}

func deleteConfig(c *call) (any, error) {
	if err := c.need(acl.AlterConfigs, c.subject); err != nil {
		return nil, err
	}

	var was schema.Config
	err := c.configure(func(config *schema.Config) {
		was = *config
		config.Level = ""
		config.Normalize = nil
	})
	if err == nil && c.subject != "" && !hasLevel(was) {
		err = schema.Errorf(schema.SubjectNotFound, "Subject '%s' has no compatibility configured.", c.subject)
	}
	return shownConfig{cmp.Or(was.Level, schema.Backward), was.Normalize}, err
}

func getMode(c *call) (any, error) {
	config, err := c.config(func(c schema.Config) bool { return c.Mode != "" }, schema.ModeNotSet, "mode")
	return shownMode{config.Mode}, err
}

// putMode needs a right to the cluster also for a subject, since an import takes ids that all subjects share.
func putMode(c *call) (any, error) {
	var body shownMode
	err := c.need(acl.AlterConfigs, "")
	if err == nil {
		err = c.readBody(&body)
	}
	if err == nil {
		body.Mode, err = schema.ParseMode(string(body.Mode))
	}
	if err == nil {
		err = c.configure(func(config *schema.Config) { config.Mode = body.Mode })
	}
	return body, err
}

func deleteMode(c *call) (any, error) {
	if err := c.need(acl.AlterConfigs, ""); err != nil {
		return nil, err
	}

	var was schema.Mode
	err := c.configure(func(config *schema.Config) {
		was = config.Mode
		config.Mode = ""
	})
	if err == nil && c.subject != "" && was == "" {
		err = schema.Errorf(schema.SubjectNotFound, "Subject '%s' has no mode configured.", c.subject)
	}
	return shownMode{cmp.Or(was, schema.ReadWrite)}, err
}
