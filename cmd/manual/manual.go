// Package manual writes man pages out of the commands' help and the table of settings, so
// that they cannot say anything else. Help texts are laid out by hand, and stay so.
package manual

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"thermocline/cmd/config"
)

// Command returns `thermocline manual`, which is for those who make packages.
func Command() *cobra.Command {
	return &cobra.Command{
		Use:    "manual DIRECTORY",
		Short:  "Write the man pages into a directory",
		Hidden: true,
		Args:   cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			for _, p := range append(ofCommand(cmd.Root()), ofSettings(cmd.Root().Version)) {
				if err := os.WriteFile(filepath.Join(args[0], p.file), []byte(p.roff.String()), 0o644); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

// page is one man page.
type page struct {
	file string
	roff strings.Builder
}

func newPage(name string, section int, version, summary string) *page {
	p := &page{file: fmt.Sprint(name, ".", section)}
	fmt.Fprintf(&p.roff, ".TH %s %d \"\" \"Thermocline %s\"\n.nh\n.ad l\n.SH NAME\n%s \\- %s\n", strings.ToUpper(name), section, version, name, escape(summary))
	return p
}

// escape keeps text from being taken for requests, and its dashes and quotes fit for a shell.
var escape = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "\n.", "\n\\&.", "…", `\&...`).Replace

// verbatim adds a section whose lines stay as they are, unless it is empty.
func (p *page) verbatim(title, text string) {
	if text != "" {
		fmt.Fprintf(&p.roff, ".SH %s\n.nf\n\\&%s\n.fi\n", title, escape(text))
	}
}

// term adds an entry to a list. Long values may be broken behind their commas.
func (p *page) term(name, meaning, standard string) {
	if standard != "" {
		meaning += " (default: " + standard + ")"
	}
	fmt.Fprintf(&p.roff, ".TP\n\\fB%s\\fR\n\\&%s\n", escape(name), strings.ReplaceAll(escape(meaning), ",", `,\:`))
}

func (p *page) option(f *pflag.Flag) {
	if f.Hidden {
		return
	}
	value, usage := pflag.UnquoteUsage(f)
	name, standard := strings.TrimSpace("--"+f.Name+" "+value), f.DefValue
	if f.Shorthand != "" {
		name = "-" + f.Shorthand + ", " + name
	}
	if standard == "false" || standard == "[]" || strings.Contains(usage, "(default") {
		standard = ""
	}
	p.term(name, usage, standard)
}

func pageName(cmd *cobra.Command) string { return strings.ReplaceAll(cmd.CommandPath(), " ", "-") }

// ofCommand returns the pages of a command and of all below it.
func ofCommand(cmd *cobra.Command) []*page {
	cmd.InitDefaultHelpFlag()
	p := newPage(pageName(cmd), 1, cmd.Root().Version, cmd.Short)
	p.verbatim("SYNOPSIS", cmd.UseLine())
	p.verbatim("DESCRIPTION", cmp.Or(cmd.Long, cmd.Short))
	p.roff.WriteString(".SH OPTIONS\n")
	cmd.LocalFlags().VisitAll(p.option)
	cmd.InheritedFlags().VisitAll(p.option)
	p.verbatim("EXAMPLES", cmd.Example)
	p.roff.WriteString(".SH SEE ALSO\n")
	pages := []*page{p}
	for _, below := range cmd.Commands() {
		if below.IsAvailableCommand() {
			p.term(pageName(below)+"(1)", below.Short, "")
			pages = append(pages, ofCommand(below)...)
		}
	}
	if above := cmd.Parent(); above != nil {
		p.term(pageName(above)+"(1)", above.Short, "")
	} else {
		p.term(settingsPage+"(5)", settingsSummary, "")
	}
	return pages
}

const settingsPage, settingsSummary = "thermocline.yaml", "The settings of a broker"

func ofSettings(version string) *page {
	p := newPage(settingsPage, 5, version, settingsSummary)
	p.verbatim("SYNOPSIS", "/etc/thermocline/broker.yaml")
	p.verbatim("DESCRIPTION", "Lines of the form name: value. The environment overrides them\n(THERMOCLINE_NODE_ID for node.id), and flags override both.")
	p.roff.WriteString(".SH SETTINGS\n")
	for _, s := range config.Settings() {
		p.term(s.Key, s.Doc, s.Default)
	}
	return p
}
