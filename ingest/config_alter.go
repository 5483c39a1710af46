package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/wire"
	"thermocline/metadata"
	"thermocline/metadata/settings"
)

// configHandler shows and alters the configs of topics, brokers, groups and client
// metrics.
type configHandler struct {
	*partitions
	*brokerSettings
	changes ConfigChanges
	// countLoss is nil until UseTables.
	countLoss countLossFunc
}

type (
	alterResource = kmsg.IncrementalAlterConfigsRequestResource
	alterOp       = kmsg.IncrementalAlterConfigsRequestResourceConfig
	alterAnswer   = kmsg.IncrementalAlterConfigsResponseResource
)

// alteration is what a request wants: the old AlterConfigs is an incremental one
// whose operations start from nothing.
type alteration struct {
	resources    []alterResource
	replace      bool
	validateOnly bool
}

// alterConfigs changes the configs of each resource and gives the answers to
// finish.
func (s *configHandler) alterConfigs(r *wire.Request, a *alteration, finish func([]alterAnswer)) {
	r.Go(func() {
		ctx, cancel := context.WithTimeout(r.Context(), metadataWait)
		defer cancel()
		id := func(res *alterResource) string { return fmt.Sprint(res.ResourceType, res.ResourceName) }
		twice := duplicates(a.resources, id)
		answers := make([]alterAnswer, len(a.resources))
		var writes bulk
		for i := range a.resources {
			res, answer := &a.resources[i], &answers[i]
			*answer = kmsg.NewIncrementalAlterConfigsResponseResource()
			answer.ResourceType, answer.ResourceName = res.ResourceType, res.ResourceName
			writes.do(func() {
				err := refuse(kerr.InvalidRequest, "the request names the resource twice")
				if !twice[id(res)] {
					err = s.alterResource(ctx, r, a, res, answer)
				}
				answer.ErrorCode, answer.ErrorMessage = code(err), message(err)
			})
		}
		writes.wait()
		finish(answers)
	})
}

func (s *configHandler) alterResource(ctx context.Context, r *wire.Request, a *alteration, res *alterResource, answer *alterAnswer) error {
	for name := range duplicates(res.Configs, func(c *alterOp) string { return c.Name }) {
		return refuse(kerr.InvalidRequest, fmt.Sprintf("the request names %s twice", name))
	}
	if err := checkOps(res.Configs); err != nil {
		return err
	}
	if err := denied(r, acl.AlterConfigs, configOwner(res.ResourceType, res.ResourceName)); err != nil {
		return err
	}
	if res.ResourceType == kmsg.ConfigResourceTypeBrokerLogger {
		if a.replace {
			return refuse(kerr.InvalidRequest, "log levels can be altered incrementally only")
		}
		return s.alterLogLevels(res, a.validateOnly)
	}
	t, err := s.alterTarget(res.ResourceType, res.ResourceName)
	if err != nil {
		return err
	}

	var removal settings.TableRemoval
	isTopic := res.ResourceType == kmsg.ConfigResourceTypeTopic
	err = s.alter(ctx, t, a.validateOnly, func(now map[string]string) (map[string]string, error) {
		from := now
		if a.replace {
			from = nil
		}
		next, err := t.altered(from, res.Configs)
		if err == nil && isTopic {
			err = cmp.Or(keepState(now, next, res.Configs), admitTable(r, res.ResourceName, now, next, res.Configs), s.checkTableRemoval(ctx, res.ResourceName, now, next))
			noteCutOver(now, next, time.Now())
			removal = s.settings().TableRemoval(now, next)
		}
		return next, err
	})

	if err == nil && isTopic && a.validateOnly && ownClient(r.ClientID) {
		return s.addTableLoss(ctx, res, answer, removal)
	}
	return err
}

// checkOps refuses what no kind of resource can do.
func checkOps(ops []alterOp) error {
	for _, op := range ops {
		switch op.Op {
		case kmsg.IncrementalAlterConfigOpDelete:
		case kmsg.IncrementalAlterConfigOpSet, kmsg.IncrementalAlterConfigOpAppend, kmsg.IncrementalAlterConfigOpSubtract:
			if op.Value == nil {
				return refuse(kerr.InvalidRequest, fmt.Sprintf("value of %s is null", op.Name))
			}
		default:
			return refuse(kerr.InvalidRequest, fmt.Sprintf("operation %d on %s is not known", op.Op, op.Name))
		}
	}
	return nil
}

// alterTarget is a resource whose configs can be altered.
type alterTarget struct {
	name  string // for the log
	table settings.Table
	// inherited is the value of a config that the resource does not set.
	inherited func(d *settings.Setting) string
	// check says whether a whole config may stand. What the resource had before may
	// stay, though its setting has become stricter since: changed is the rest.
	check func(config, changed map[string]string) error
	// read returns what is set now; write replaces it, unless it has another
	// revision by then (metadata.ErrFenced).
	read  func(ctx context.Context) (config map[string]string, revision int64, err error)
	write func(ctx context.Context, revision int64, config map[string]string) error
}

// altered applies the operations to a copy of config.
func (t *alterTarget) altered(config map[string]string, ops []alterOp) (map[string]string, error) {
	out := maps.Clone(config)
	if out == nil {
		out = map[string]string{}
	}
	for _, op := range ops {
		switch op.Op {
		case kmsg.IncrementalAlterConfigOpDelete:
			delete(out, op.Name)
		case kmsg.IncrementalAlterConfigOpSet:
			out[op.Name] = *op.Value
		default:
			d, ok := t.table.Lookup(op.Name)
			if !ok || d.Type != settings.List {
				return nil, refuse(kerr.InvalidConfig, fmt.Sprintf("%s is not a list: it can be set and deleted only", op.Name))
			}
			current, ok := out[op.Name]
			if !ok {
				current = t.inherited(d)
			}
			out[op.Name] = changeList(current, *op.Value, op.Op == kmsg.IncrementalAlterConfigOpAppend)
		}
	}
	return out, nil
}

// alter changes a resource's config, again if others do so at the same time.
func (s *configHandler) alter(ctx context.Context, t *alterTarget, validateOnly bool, change func(map[string]string) (map[string]string, error)) error {
	for range alterAttempts {
		now, revision, err := t.read(ctx)
		if err != nil {
			return err
		}
		config, err := change(now)
		if err == nil {
			settings.Normalize(config)
			err = checkValues(changed(now, config))
		}
		if err == nil {
			err = t.check(config, changed(now, config))
		}
		if err != nil || validateOnly || maps.Equal(config, now) {
			return err
		}
		if err = t.write(ctx, revision, config); err == nil {
			s.warnOfIgnored(t.table, t.name, changed(now, config))
		}
		if !errors.Is(err, metadata.ErrFenced) {
			return err
		}
		if !awaitRevision(ctx, t, revision) {
			return err
		}
	}
	return metadata.ErrFenced
}

// changed are the values of a config that another does not have.
func changed(old, config map[string]string) map[string]string {
	out := maps.Clone(config)
	maps.DeleteFunc(out, func(name, value string) bool { had, ok := old[name]; return ok && had == value })
	return out
}

// checkValues bounds what a row must hold.
func checkValues(config map[string]string) error {
	for name, value := range config {
		if len(name) > maxConfigValue || len(value) > maxConfigValue {
			return refuse(kerr.InvalidRequest, fmt.Sprintf("name or value of %.64q is longer than %d bytes", name, maxConfigValue))
		}
	}
	return nil
}

// awaitRevision waits for the cached view to show another version.
func awaitRevision(ctx context.Context, t *alterTarget, revision int64) bool {
	tick := time.NewTicker(viewPoll)
	defer tick.Stop()
	for {
		if _, now, err := t.read(ctx); err != nil || now != revision {
			return true
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return false
		}
	}
}

func (s *configHandler) alterTarget(kind kmsg.ConfigResourceType, name string) (*alterTarget, error) {
	switch kind {
	case kmsg.ConfigResourceTypeTopic:
		return s.topicTarget(name)
	case kmsg.ConfigResourceTypeBroker:
		if name != "" {
			if err := s.isSelf(name); err != nil {
				return nil, err
			}
			name = s.selfName() // "01" is broker 1 too
		}
		return s.brokerTarget(name), nil
	case kmsg.ConfigResourceTypeGroupConfig, kmsg.ConfigResourceTypeClientMetrics:
		if name == "" {
			return nil, refuse(kerr.InvalidRequest, "groups and client metrics have no common default: write a name")
		}
		if kind == kmsg.ConfigResourceTypeGroupConfig {
			return s.dynamicTarget(metadata.GroupConfig, name, settings.OfGroups, s.checkGroup), nil
		}
		return s.dynamicTarget(metadata.ClientMetricsConfig, name, settings.OfClientMetrics, checkClientMetrics), nil
	}
	return nil, refuse(kerr.InvalidRequest, fmt.Sprintf("resource type %d is not known", kind))
}

func (s *configHandler) topicTarget(name string) (*alterTarget, error) {
	if name == "" {
		return nil, refuse(kerr.InvalidRequest, "topics have no common default here: write a name, or alter the brokers' default")
	}
	if err := metadata.CheckTopicName(name); err != nil {
		return nil, err
	}
	var id metadata.TopicID
	return &alterTarget{
		name:      "topic " + name,
		table:     settings.OfTopics,
		inherited: s.settings().TopicDefault,
		check:     func(_, changed map[string]string) error { return settings.CheckTopicChange(changed, s.configLimits()) },
		read: func(ctx context.Context) (map[string]string, int64, error) {
			row, err := s.changes.FindTopic(ctx, name)
			if errors.Is(err, metadata.ErrNotFound) {
				err = refuse(kerr.UnknownTopicOrPartition, fmt.Sprintf("topic %q does not exist", name))
			}
			if err != nil {
				return nil, 0, err
			}
			id = row.ID
			return row.Config, row.Revision, nil
		},
		write: func(ctx context.Context, revision int64, config map[string]string) error {
			return s.changes.AlterTopic(ctx, id, revision, config)
		},
	}, nil
}

func (s *configHandler) brokerTarget(name string) *alterTarget {
	t := s.dynamicTarget(metadata.BrokerConfig, name, settings.OfBrokers, func(_, changed map[string]string) error {
		err := settings.CheckDynamic(changed)
		if err == nil {
			err = s.checkMinInsync(changed)
		}
		if err != nil {
			return refuse(kerr.InvalidRequest, err.Error())
		}
		return nil
	})
	t.inherited = func(d *settings.Setting) string { return s.settings().String(d.Name) }
	return t
}

// checkMinInsync bounds the brokers' default as it bounds a topic's own.
func (s *configHandler) checkMinInsync(config map[string]string) error {
	const name = "min.insync.replicas"
	if v, ok := config[name]; ok {
		return settings.CheckTopic(map[string]string{name: v}, s.configLimits())
	}
	return nil
}

// dynamicTarget is a resource whose configs are a row of their own.
func (s *configHandler) dynamicTarget(kind metadata.ConfigKind, name string, table settings.Table, check func(_, _ map[string]string) error) *alterTarget {
	return &alterTarget{
		name:      fmt.Sprintf("%s %.200q", kind, name),
		table:     table,
		inherited: func(d *settings.Setting) string { return d.Default },
		check:     check,
		read: func(context.Context) (map[string]string, int64, error) {
			d := s.cluster.DynamicConfig(kind, name)
			return d.Config, d.Revision, nil
		},
		write: func(ctx context.Context, revision int64, config map[string]string) error {
			return s.changes.AlterConfig(ctx, metadata.DynamicConfig{Kind: kind, Name: name, Config: config, Revision: revision})
		},
	}
}

func (s *configHandler) checkGroup(config, _ map[string]string) error {
	return settings.CheckGroup(config, s.settings())
}

func checkClientMetrics(config, _ map[string]string) error {
	if err := settings.CheckClientMetrics(config); err != nil {
		return refuse(kerr.InvalidRequest, err.Error())
	}
	return nil
}

// rootLogger is the one logger there is, under Kafka's name for it.
const rootLogger = "root"

// alterLogLevels sets the level of this broker's log until it ends.
func (s *configHandler) alterLogLevels(res *alterResource, validateOnly bool) error {
	if err := s.isSelf(res.ResourceName); err != nil {
		return err
	}
	level := s.cfg.LogLevel.Level()
	for _, op := range res.Configs {
		switch {
		case op.Op != kmsg.IncrementalAlterConfigOpSet && op.Op != kmsg.IncrementalAlterConfigOpDelete:
			return refuse(kerr.InvalidRequest, "log levels are not lists: they can be set and deleted only")
		case op.Name != rootLogger:
			return refuse(kerr.InvalidConfig, fmt.Sprintf("logger %s does not exist: there is one, %s", op.Name, rootLogger))
		case op.Op == kmsg.IncrementalAlterConfigOpDelete:
			return refuse(kerr.InvalidRequest, "the level of the root logger can be set, not removed")
		}
		var ok bool
		if level, ok = parseLogLevel(*op.Value); !ok {
			return refuse(kerr.InvalidConfig, fmt.Sprintf("log level is %q: write TRACE, DEBUG, INFO, WARN, ERROR or FATAL", *op.Value))
		}
	}
	if !validateOnly {
		s.cfg.LogLevel.Set(level)
	}
	return nil
}

// changeList adds members to a list, or removes them.
func changeList(current, change string, add bool) string {
	list := settings.Members(current)
	for _, m := range settings.Members(change) {
		has := slices.Contains(list, m)
		if add && !has {
			list = append(list, m)
		}
		if !add && has {
			list = slices.DeleteFunc(list, func(x string) bool { return x == m })
		}
	}
	return strings.Join(list, ",")
}
