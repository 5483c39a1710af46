package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/metadata"
)

// A mirror that has caught up uses few of its rights. A cut-over would find that it lacks one only when the
// clients have been stopped, or when some topics are open already. So it asks first.

// rightsToOpen are those on a topic with which its open transactions are aborted, and it is opened to producers.
// Delete is not among them: only a log start that has moved needs it, and that round fails before anything is opened.
var rightsToOpen = []kadm.ACLOperation{kadm.OpRead, kadm.OpWrite, kadm.OpAlterConfigs}

func lacksInTarget(rights any) error {
	return stuck(fmt.Sprintf("the target's user lacks %v on it: grant that, or log in as a super user", rights))
}

// checkRights notes what the rest of a cut-over would not be allowed to do. The round has read the source's
// topics and offsets, and set the registry's mode.
func (m *mirror) checkRights(ctx context.Context, r *round) {
	if len(r.pairs) == 0 {
		return
	}

	r.add(m.target.checkAlterRight(ctx), "the cluster")
	m.target.checkTopicRights(ctx, &r.troubles, names(r.mirrors))
	for _, g := range r.groups {
		r.add(m.target.checkCommitRight(ctx, g.name, &r.pairs[0].to), "group %q", g.name)
	}

	m.checkHiddenGroups(ctx, &r.survey, r.groups)
}

// withLackingRights adds them to a failure that came before they were checked. A right brings that to describe
// with it, so its lack mostly stops the first look at the target, and that refusal names neither right nor topic.
func (m *mirror) withLackingRights(ctx context.Context, failure error) error {
	if !errors.Is(failure, kerr.TopicAuthorizationFailed) && !errors.Is(failure, kerr.ClusterAuthorizationFailed) {
		return failure
	}

	var lacking troubles
	lacking.add(m.target.checkAlterRight(ctx), "the cluster")

	listed, err := m.target.ListTopics(kadm.WithAuthorizedOps(ctx))
	chosen := slices.DeleteFunc(listed.Names(), func(name string) bool { return !m.chosen(listed[name]) })
	moved, movedErr := m.target.movedAmong(ctx, chosen)
	if cmp.Or(err, movedErr) == nil {
		m.target.checkTopicRights(ctx, &lacking, slices.DeleteFunc(chosen, func(name string) bool { return slices.Contains(moved, name) }))
	}
	return errors.Join(failure, errors.Join(lacking.first()...))
}

// checkHiddenGroups notes the rights without which Kafka may list only some groups, and not say so.
func (m *mirror) checkHiddenGroups(ctx context.Context, s *survey, groups []group) {
	var lacking []string
	if allowed, err := m.source.allowsDescribe(ctx); err != nil {
		m.say.once("warning: the source does not tell whether it shows all groups to its user: %v", err)
	} else if !allowed {
		lacking = append(lacking, "the cluster")
	}

	if m.source.probesDenied.Load() {
		lacking = append(lacking, "the groups "+copiesPrefix+"* (in Kafka, a prefixed ACL without the *)")
	}

	if s.fromCoordinators == 0 {
		err := m.source.checkOffsetsTopicShown(ctx)
		if errors.Is(err, kerr.TopicAuthorizationFailed) {
			lacking = append(lacking, "the topic "+metadata.OffsetsTopic)
		} else {
			s.add(err, "%s in the source", metadata.OffsetsTopic)
		}
	}

	finding := fmt.Sprintf("the source's user lacks DESCRIBE on %s, so groups may be missing from its list, and stay behind. It sees %.300s",
		strings.Join(lacking, " and on "), groupNames(groups))
	switch {
	case len(lacking) > 0 && m.acceptLoss:
		m.say.once("warning: %s", finding)
	case len(lacking) > 0:
		s.addAll(stuck(finding + ". Grant that, or add --accept-loss"))
	case m.source.probesGuessed.Load():
		m.say.once("warning: the source has no topic %s, so groups can be missed while one of its brokers is down or starts. It sees %.300s",
			metadata.OffsetsTopic, groupNames(groups))
	}
}

// groupNames names the groups that have offsets in the source.
func groupNames(groups []group) string {
	var seen []string
	for _, g := range groups {
		if len(g.positions) > 0 {
			seen = append(seen, g.name)
		}
	}
	return fmt.Sprintf("%s: %q", count(len(seen), "group"), seen)
}

// checkAlterRight fails without the right on the cluster that copies and markers take.
func (c *cluster) checkAlterRight(ctx context.Context) error {
	if allowed, err := c.allows(ctx, kadm.OpAlter); err != nil || allowed {
		return err
	}

	// A user who may not describe the cluster is told none of its rights there.
	if allowed, err := c.allows(ctx, kadm.OpDescribe); err == nil && !allowed {
		return lacksInTarget("ALTER or DESCRIBE")
	}
	return lacksInTarget(kadm.OpAlter)
}

// allows tells whether the user has a right on the cluster.
func (c *cluster) allows(ctx context.Context, right kadm.ACLOperation) (bool, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeClusterAuthorizedOperations = true
	resp, err := req.RequestWith(ctx, c.raw)
	if err != nil {
		return false, err
	}
	if err := refusedWith(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return false, err
	}

	if resp.ClusterAuthorizedOperations == math.MinInt32 {
		return false, errors.New("its answer leaves the rights out")
	}
	return slices.Contains(kadm.DecodeACLOperations(resp.ClusterAuthorizedOperations), right), nil
}

// allowsDescribe tells whether the user may describe the cluster. Kafka before 2.8 cannot be asked,
// but it refuses to list ACLs without that right.
func (c *cluster) allowsDescribe(ctx context.Context) (bool, error) {
	if allowed, err := c.allows(ctx, kadm.OpDescribe); err == nil {
		return allowed, nil
	}

	switch _, err := c.rules(ctx); {
	case errors.Is(err, kerr.ClusterAuthorizationFailed):
		return false, nil
	case errors.Is(err, kerr.SecurityDisabled):
		return true, nil
	default:
		return err == nil, err
	}
}

// checkTopicRights notes the topics of the target on which the user lacks any of rightsToOpen.
func (c *cluster) checkTopicRights(ctx context.Context, list *troubles, topics []string) {
	for some := range slices.Chunk(topics, namesAtOnce) {
		listed, err := c.ListTopics(kadm.WithAuthorizedOps(ctx), some...)
		if list.add(cmp.Or(err, listed.Error()), "the rights on topics in the target") {
			return
		}

		for _, name := range some {
			granted := func(right kadm.ACLOperation) bool { return slices.Contains(listed[name].AuthorizedOperations, right) }
			if lacking := slices.DeleteFunc(slices.Clone(rightsToOpen), granted); len(lacking) > 0 {
				list.add(lacksInTarget(lacking), "topic %s", name)
			}
		}
	}
}

// checkDescribeRight fails if the target hides a topic from the user, so that no survey would ever find it.
func (c *cluster) checkDescribeRight(ctx context.Context, topic string) error {
	hidden, err := c.hides(ctx, topic)
	if hidden {
		return lacksInTarget(kadm.OpDescribe)
	}
	return err
}

// hides tells that the user may not describe one of some topics, whether or not that exists.
func (c *cluster) hides(ctx context.Context, topics ...string) (bool, error) {
	listed, err := c.ListTopics(kadm.WithAuthorizedOps(ctx), topics...)

	isDenied := func(t kadm.TopicDetail) bool { return errors.Is(t.Err, kerr.TopicAuthorizationFailed) }
	if errors.Is(err, kerr.TopicAuthorizationFailed) || slices.ContainsFunc(listed.Sorted(), isDenied) {
		return true, nil
	}
	return false, err
}

// topicConfigs returns the settings of topics. If one is denied, kadm fails for all of them and names none, so each is then asked for.
func (c *cluster) topicConfigs(ctx context.Context, topics []string) (kadm.ResourceConfigs, error) {
	configs, err := c.DescribeTopicConfigs(ctx, topics...)
	if !errors.Is(err, kerr.TopicAuthorizationFailed) {
		return configs, err
	}

	for _, name := range topics {
		if _, denied := c.DescribeTopicConfigs(ctx, name); errors.Is(denied, kerr.TopicAuthorizationFailed) {
			return nil, fmt.Errorf("the user lacks %v on topic %s: grant that, or leave it out (--exclude): %w", kadm.OpDescribeConfigs, name, denied)
		}
	}
	return nil, err
}

// checkCommitRight commits in a partition that no topic has. The target looks at the right first, and changes nothing.
func (c *cluster) checkCommitRight(ctx context.Context, group string, in *log) error {
	var nowhere kadm.Offsets
	nowhere.Add(kadm.Offset{Topic: in.topic, TopicID: in.id, Partition: math.MaxInt32})

	answers, err := c.CommitOffsets(ctx, group, nowhere)
	if errors.Is(cmp.Or(err, answers.Error()), kerr.GroupAuthorizationFailed) {
		return lacksInTarget(kadm.OpRead)
	}
	return err
}
