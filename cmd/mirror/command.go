package mirror

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"thermocline/cmd/cli"
	"thermocline/cmd/registry/client"
)

const help = `Copies topics with their settings, committed offsets, ACLs and quotas from Kafka.
Batches stay as they are, at the same offsets, with their timestamps, leader epochs
and transactions: a consumer changes its bootstrap address and reads on.

  1. thermocline mirror --from kafka:9092
     Copies, and keeps up, while clients keep working. Stop it and start it again at
     any time, on any machine. After a pause longer than delete.retention.ms, a
     compacted topic may have to be copied again, which the next steps say.
  2. thermocline mirror --from kafka:9092 --verify
     Reads both clusters and compares. The exit code is 0 if they are equal.
  3. thermocline mirror --from kafka:9092 --cut-over --ask
     Refuses if it lacks a right, or if a group would get other records here than there.
     Else it asks you to stop the producers and consumers. It copies the rest, and opens
     the topics here. Without --ask, stop them before you run it.
  4. Start them with the new address.

Until its cut-over a topic can be read here, refuses producers, and keeps what the
source keeps. A group can move earlier: stop it, run --once, start it here. With
--topics, one application moves after the other. Nothing is changed in the source.

With --from-registry in each step, the schemas come too, with their ids, versions,
configs and modes; --subjects and --exclude-subjects choose among them. The registry
here takes no new schema until a cut-over of all topics.

--from-command-config takes the properties file of the source's clients, with TLS,
passwords or Kerberos.

Quotas that could throttle the mirror itself, such as defaults, wait for a --cut-over
without --topics. A quota that has another value here keeps it, and is named.

The source's user needs Read and DescribeConfigs on the topics, Describe on all groups,
on the topic __consumer_offsets and on the cluster, and for quotas DescribeConfigs on
the cluster; the one here should be a super user. Users, passwords, transactional ids
and share groups are not copied, and no topic, ACL or quota is ever deleted here.`

// options are the command's flags.
type options struct {
	choice
	from, to                     cli.Cluster
	toFlags                      string
	once, verify, cutOver, force bool
	acceptLoss, ask              bool
	quiet                        time.Duration
	megabytes                    float64

	fromRegistry, registry client.Address
	subjects               subjectChoice
	// registryLogin has the credentials for the source's registry, which are seldom Kafka's.
	registryLogin cli.Cluster
}

// Command returns `thermocline mirror`.
func Command() *cobra.Command {
	all := pattern{text: ".*", whole: regexp.MustCompile("")}
	o := &options{choice: choice{Topics: all, Groups: all}, subjects: subjectChoice{only: all}}
	o.Groups.except = &pattern{}

	cmd := &cobra.Command{
		Use:   "mirror --from HOST:PORT",
		Short: "Migrate from Kafka: the same records at the same offsets, groups and ACLs",
		Long:  help,
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			o.Quotas.demanded = cmd.Flags().Changed("quotas")
			o.toFlags = targetFlags(cmd.PersistentFlags())
			o.warnOfRepeats(cmd)

			err := o.run(cmd.Context(), cmd.InOrStdin(), cmd.OutOrStdout())
			if err != nil && cmd.Context().Err() != nil {
				return cli.Interrupted{Cause: errors.New("stopped before the end: run the same command again")}
			}
			return err
		},
	}
	o.to.AddFlag(cmd)
	f := cmd.Flags()
	f.StringVar(&o.from.Bootstrap, "from", "", "brokers of the source, host:port,…")
	o.from.Security.AddFlags(f, "from-")
	o.fromRegistry.AddFlag(f, "from-registry", "`URLs` of the source's schema registry, whose schemas are copied")
	o.registryLogin.Security.AddFlags(f, "from-registry-")
	o.registry.AddOwnFlag(f)
	f.Var(&o.Topics, "topics", "topics whose whole name matches; internal ones never do")
	f.Var(exclusion{&o.Exclude}, "exclude", "but not these topics; may be repeated")
	f.Var(&o.subjects.only, "subjects", "with --from-registry: subjects whose whole name matches")
	f.Var(exclusion{&o.subjects.exclude}, "exclude-subjects", "but not these subjects; may be repeated")
	f.Var(&o.Groups, "groups", "groups whose offsets are copied")
	f.Var(exclusion{o.Groups.except}, "exclude-groups", "but not these groups, such as those that have moved; may be repeated")
	f.BoolVar(&o.ACLs, "acls", true, "copy ACLs")
	f.BoolVar(&o.Quotas.on, "quotas", true, "copy client quotas; if this flag is given, missing rights are an error, and so is another value here for --verify")
	f.Float64Var(&o.megabytes, "max-rate", 0, "megabytes a second that are read from the source at most, to copy or compare records; the checks of retention can read more (default: no limit)")
	f.BoolVar(&o.once, "once", false, "copy what is there now, and end")
	f.BoolVar(&o.verify, "verify", false, "compare records, settings, offsets, ACLs and quotas; change nothing")
	f.BoolVar(&o.cutOver, "cut-over", false, "copy the rest, and open the topics to producers here; this cannot be undone")
	f.BoolVar(&o.ask, "ask", false, "with --cut-over: after the checks, go on copying until you confirm that the clients have stopped")
	f.DurationVar(&o.quiet, "quiet-for", 5*time.Second, "with --cut-over: how long the topics must have been idle in the source")
	f.BoolVar(&o.force, "force", false, "with --cut-over: open them as they are, without asking the source, which may be gone; open transactions are aborted")
	f.BoolVar(&o.acceptLoss, "accept-loss", false, "go on although groups will get other records here; --cut-over then compares no keys of compacted topics either")
	cmd.MarkFlagsMutuallyExclusive("once", "verify", "cut-over")
	return cmd
}

func (o *options) run(ctx context.Context, in io.Reader, out io.Writer) error {
	switch {
	case o.force && !o.cutOver:
		return errors.New("--force goes with --cut-over")
	case o.ask && (!o.cutOver || o.force):
		return errors.New("--ask goes with --cut-over, and not with --force")
	case o.acceptLoss && !o.cutOver && !o.verify:
		return errors.New("--accept-loss goes with --cut-over or --verify")
	case o.from.Bootstrap == "" && !o.force:
		return errors.New("name the cluster to copy from, as in: thermocline mirror --from kafka:9092")
	case o.fromRegistry.URLs == "" && (o.subjects.only.text != ".*" || o.subjects.exclude.text != ""):
		return errors.New("--subjects and --exclude-subjects go with --from-registry")
	case o.Topics.isCommaList() || o.Exclude.isCommaList():
		return errors.New("--topics and --exclude take a regular expression, and no topic's name has a comma: write 'a|b'")
	case !(o.megabytes >= 0):
		return errors.New("--max-rate: write megabytes a second, or 0 for no limit")
	}
	target, err := patientClient(ctx, &o.to)
	if err != nil {
		return fmt.Errorf("the target: %w", err)
	}
	defer target.Close()
	o.Quotas.user = o.to.Security.User()
	m := &mirror{
		choice: o.choice, target: newCluster(target), meter: meter{limit: o.megabytes * 1e6}, acceptLoss: o.acceptLoss,
		patience: patience, commitTime: commitTime,
		say: voice{out: out, held: map[string]time.Time{}}, last: map[place]lastBatch{},
	}
	m.target.flags = o.toFlags
	if o.Groups.text == "" {
		m.say.line("warning: --groups is empty, so no group's offsets are copied or compared. Leave the flag out for all groups")
	}
	m.notes = notes{target: m.target, say: &m.say, groups: o.Groups}
	if o.fromRegistry.URLs != "" {
		from, fromErr := o.fromRegistry.Open(&o.registryLogin)
		to, toErr := o.registry.Open(&o.to)
		if err := errors.Join(fromErr, toErr); err != nil {
			return err
		}
		defer from.Close()
		defer to.Close()

		from.ThrottledFor = 2 * time.Minute // Limits on requests usually count by the minute.
		m.schemas = newSchemas(from, to, o.subjects, &m.say, o.verify)

		m.schemas.isApicurio = strings.Contains(o.fromRegistry.URLs, "/apis/ccompat/")
		m.schemas.flags = o.toFlags
		if o.registry.URLs != "" {
			m.schemas.flags += " --registry=" + shellWord(o.registry.URLs)
		}
	}
	if o.force {
		if o.Quotas.on {
			m.say.line("the source is not asked, so quotas that have waited for the cut-over are not copied: see `thermocline quota list`")
		}
		return m.abandonSource(ctx)
	}
	source, err := patientClient(ctx, &o.from)
	if err != nil {
		return fmt.Errorf("the source: %w", err)
	}
	defer source.Close()
	m.source = newCluster(source)
	switch {
	case o.verify:
		return m.verify(ctx)
	case o.cutOver:
		if !o.ask {
			in = nil
		}
		if err := (cuttingOver{m}).cutOver(ctx, o.quiet, in); err != nil {
			return err
		}
		return m.cutOverQuotas(ctx)
	case o.once:
		return m.catchUp(ctx)
	}
	return m.follow(ctx)
}

// targetFlags repeats the flags that reach the target, for the commands that are printed. Without them
// such a command goes to this machine's port 9092, which is often Kafka's. None of them holds a secret.
func targetFlags(flags *pflag.FlagSet) (words string) {
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Changed || f.Name == "bootstrap-server" { // That one may come from the environment.
			words += fmt.Sprintf(" --%s=%s", f.Name, shellWord(f.Value.String()))
		}
	})
	return words
}

// pattern is a flag's regular expression for whole names. The zero value matches none.
type pattern struct {
	text  string
	whole *regexp.Regexp
	// except, if set, takes names out again.
	except *pattern
	// times counts how often it was set.
	times int
}

func (p *pattern) matches(name string) bool {
	return p != nil && p.whole != nil && p.whole.MatchString(name) && !p.except.matches(name)
}

// commaSyntax finds where a comma belongs to a regular expression: in a repetition, or a class.
var commaSyntax = regexp.MustCompile(`\{[^}]*\}|\[[^\]]*\]`)

func (p *pattern) isCommaList() bool {
	return strings.Contains(commaSyntax.ReplaceAllString(p.text, ""), ",")
}

// Set implements pflag.Value.
func (p *pattern) Set(text string) (err error) {
	if _, err = regexp.Compile(text); err == nil {
		p.text = text
		p.times++
		p.whole, err = regexp.Compile("^(?:" + text + ")$")
	}
	return err
}

// String implements pflag.Value.
func (p *pattern) String() string { return p.text }

// Type implements pflag.Value.
func (p *pattern) Type() string { return "regex" }

// exclusion is a flag whose values add up, since a cut-over of what was meant to be left out cannot be undone.
type exclusion struct{ *pattern }

// Set implements pflag.Value.
func (e exclusion) Set(text string) error {
	if _, err := regexp.Compile(text); err != nil {
		return err
	}

	if e.text != "" {
		text = "(?:" + e.text + ")|(?:" + text + ")"
	}
	return e.pattern.Set(text)
}

// warnOfRepeats is for the flags that choose. Scripts may rely on it that their last value counts.
func (o *options) warnOfRepeats(cmd *cobra.Command) {
	for name, p := range map[string]*pattern{"topics": &o.Topics, "groups": &o.Groups, "subjects": &o.subjects.only} {
		if p.times > 1 {
			cmd.PrintErrf("warning: only the last --%s counts, which is %q. To choose several, write 'a|b'\n", name, p.text)
		}
	}
}
