package cli

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/internal/profile"
)

// completeWithin is how long a shell waits for a cluster that does not answer.
const completeWithin = 3 * time.Second

// shellWord matches the names that are offered: any client may name a group, with any bytes.
var shellWord = regexp.MustCompile(`^\w[\w.@/-]*$`)

// lister asks a cluster for all names of one kind, sorted. With an error they may be some of them.
type lister func(context.Context, *kadm.Client) ([]string, error)

var listers = map[string]lister{
	"topic": func(ctx context.Context, adm *kadm.Client) ([]string, error) {
		topics, err := adm.ListTopics(ctx)
		return topics.Names(), err
	},
	"group": func(ctx context.Context, adm *kadm.Client) ([]string, error) {
		groups, err := adm.ListGroups(ctx)
		return groups.Groups(), err
	},
}

func listShareGroups(ctx context.Context, adm *kadm.Client) ([]string, error) {
	groups, err := adm.ListGroups(ctx)
	return slices.DeleteFunc(groups.Groups(), func(name string) bool { return groups[name].GroupType != "share" }), err
}

// CompleteNames has shells complete the cluster's names for cmd and the commands below it: after
// --topic, --group and --share-group, and where the usage begins with TOPIC or GROUP (several, with "…").
// A completion that is set already stays.
func (c *Cluster) CompleteNames(cmd *cobra.Command) {
	for _, below := range cmd.Commands() {
		c.CompleteNames(below)
	}
	for flag, list := range map[string]lister{"topic": listers["topic"], "group": listers["group"], "share-group": listShareGroups} {
		// It fails for a command without that flag.
		_ = cmd.RegisterFlagCompletionFunc(flag, func(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
			return c.offer(cmd, list, nil, typed)
		})
	}
	_, usage, _ := strings.Cut(cmd.Use, " ")
	first, _, _ := strings.Cut(usage, " ")
	list := listers[strings.ToLower(strings.Trim(first, "[]…"))]
	if list == nil || cmd.ValidArgsFunction != nil {
		return
	}
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 && !strings.Contains(first, "…") {
			return nil, cobra.ShellCompDirectiveDefault
		}
		return c.offer(cmd, list, args, typed)
	}
}

// CompleteValues has shells offer words after flags, by the flags' names. It panics if cmd lacks one.
func CompleteValues(cmd *cobra.Command, words map[string][]string) {
	for flag, list := range words {
		if err := cmd.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(list, cobra.ShellCompDirectiveNoFileComp)); err != nil {
			panic(err)
		}
	}
}

// offer gives the names that begin with what is typed, and are not named yet. Errors are left
// for the command itself to tell.
func (c *Cluster) offer(cmd *cobra.Command, list lister, named []string, typed string) ([]string, cobra.ShellCompDirective) {
	if profile.Apply(cmd) != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}

	ctx, cancel := context.WithTimeout(cmd.Context(), completeWithin)
	defer cancel()
	cl, err := c.Client(ctx, kgo.WithContext(ctx))
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	defer cl.Close()
	names, _ := list(ctx, kadm.NewClient(cl))
	return slices.DeleteFunc(names, func(name string) bool {
		return !strings.HasPrefix(name, typed) || slices.Contains(named, name) || !shellWord.MatchString(name)
	}), cobra.ShellCompDirectiveNoFileComp
}
