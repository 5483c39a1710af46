// Package monitoring reads the alerts and dashboards in deploy, for the tests that hold
// them against brokers.
package monitoring

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"go.yaml.in/yaml/v3"
)

// Rule is an alert, or a recording rule.
type Rule struct {
	Alert, Record, Expr string
	Labels, Annotations map[string]string
}

// Rules reads prometheus/alerts.yml below the folder deploy.
func Rules(deploy string) (rules []Rule, err error) {
	var file struct{ Groups []struct{ Rules []Rule } }
	text, err := os.ReadFile(filepath.Join(deploy, "prometheus", "alerts.yml"))
	if err = errors.Join(err, yaml.Unmarshal(text, &file)); err != nil {
		return nil, fmt.Errorf("monitoring: alerts.yml: %w", err)
	}
	for _, g := range file.Groups {
		rules = append(rules, g.Rules...)
	}
	return rules, nil
}

// Panel is one of a dashboard.
type Panel struct {
	Title   string
	Targets []struct{ Expr, LegendFormat string }
}

// Panels reads those of all dashboards in grafana below the folder deploy.
func Panels(deploy string) (panels []Panel, err error) {
	files, err := filepath.Glob(filepath.Join(deploy, "grafana", "*.json"))
	if len(files) == 0 {
		return nil, errors.Join(fmt.Errorf("monitoring: no dashboards in %s", deploy), err)
	}
	for _, name := range files {
		var board struct{ Panels []Panel }
		text, err := os.ReadFile(name)
		if err = errors.Join(err, json.Unmarshal(text, &board)); err != nil {
			return nil, fmt.Errorf("monitoring: %s: %w", name, err)
		}
		panels = append(panels, board.Panels...)
	}
	return panels, nil
}
