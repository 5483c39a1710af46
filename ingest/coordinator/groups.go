package coordinator

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"thermocline/ingest/group"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/wal/sleep"
)

// Groups runs the coordinators of groups.
type Groups struct {
	*Runtime[group.Call]
	known  GroupsKnow
	topics atomic.Pointer[topics]
}

// GroupsKnow is what coordinators of groups know of the cluster.
type GroupsKnow struct {
	// Settings returns the limits and defaults as they are now, and what single
	// groups have of their own.
	Settings func() group.Options
	// SettingsVersion rises with each change of what Settings returns. It is
	// asked often: it must cost next to nothing.
	SettingsVersion func() int64
	// Topics returns the cluster's topics as they are now.
	Topics func() group.Topics
}

// topics is a group.Topics behind a pointer.
type topics struct{ group.Topics }

// NewGroups returns a runtime for groups, without slots: Place and Add bring them. Of
// the options it uses the clock and the logger.
func NewGroups(known GroupsKnow, o Options[group.Call]) *Groups {
	g := &Groups{known: known}
	g.topics.Store(&topics{known.Topics()})
	o.New = g.machine
	o.Damaged = "a group cannot be loaded and is out of service; deleting it (DeleteGroups) removes its records"
	g.Runtime = New(o)
	return g
}

// TopicsChanged lets all slots know that the cluster's topics have changed.
func (g *Groups) TopicsChanged() {
	g.topics.Store(&topics{g.known.Topics()})
	g.Wake()
}

// groupMachine is a group.Coordinator that hears of topics and settings.
type groupMachine struct {
	*group.Coordinator
	of       *Groups
	settings int64
	topics   *topics
}

func (g *Groups) machine(uint64, func()) Machine[group.Call] {
	m := &groupMachine{of: g, settings: g.known.SettingsVersion(), topics: g.topics.Load()}
	m.Coordinator = group.New(g.known.Settings(), m.topics)
	return m
}

// Refresh implements Machine. Nobody is woken for settings: they hold for what comes.
func (m *groupMachine) Refresh(now int64) {
	if version := m.of.known.SettingsVersion(); version != m.settings {
		m.settings = version
		m.Configure(m.of.known.Settings())
	}
	if t := m.of.topics.Load(); t != m.topics {
		m.topics = t
		m.SetTopics(now, t)
	}
}

// GroupsOf makes a runtime for the topics and settings that the metadata have, with
// what is in force on this broker. Follow keeps it up to date.
func GroupsOf(view *metadata.View, brokers *settings.InForce, log *slog.Logger) *Groups {
	own := groupSettings{view: view, brokers: brokers}
	return NewGroups(GroupsKnow{
		Settings:        own.now,
		SettingsVersion: view.ConfigVersion,
		Topics:          func() group.Topics { return newTopicsView(view) },
	}, Options[group.Call]{Logger: log})
}

// groupSettings makes the limits and defaults of groups, with what single groups
// have of their own, from the broker's file and the dynamic configs.
type groupSettings struct {
	view    *metadata.View
	brokers *settings.InForce

	// made is what all slots share while no dynamic config changes.
	made atomic.Pointer[groupOptions]
}

// groupOptions are what was made of the dynamic configs of a version.
type groupOptions struct {
	version int64
	o       group.Options
}

// now returns the settings in force.
func (s *groupSettings) now() group.Options {
	version := s.view.ConfigVersion()
	if made := s.made.Load(); made != nil && made.version == version {
		return made.o
	}
	v := s.brokers.Values()
	o := group.OptionsOf(v)
	o.NewID = newMemberID
	o.FeatureLevel = func() int { return s.view.Cluster().FeatureLevel() }
	o.Groups, o.ShareGroups, o.StreamsGroups = map[string]settings.Group{}, map[string]settings.Group{}, map[string]settings.Streams{}
	for _, own := range s.view.Configs(metadata.GroupConfig) {
		o.Groups[own.Name] = v.Group(own.Config)
		o.ShareGroups[own.Name] = v.Share(own.Config).Group
		o.StreamsGroups[own.Name] = v.Streams(own.Config)
	}
	s.made.Store(&groupOptions{version, o})
	return o
}

// newMemberID makes a random UUID (RFC 9562, version 4), as Kafka gives to
// members of groups.
func newMemberID() string {
	var id [16]byte
	_, _ = rand.Read(id[:]) // never fails
	id[6], id[8] = id[6]&0x0f|0x40, id[8]&0x3f|0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:])
}

// Follow tells the coordinators of what concerns them: where
// slots are, the topics, and the racks of shards; until ctx ends.
func (g *Groups) Follow(ctx context.Context, view *metadata.View) {
	changes := view.Subscribe()
	defer changes.Close()
	var racks map[metadata.ShardID][]string
	for {
		d := changes.Take()
		changed := d.All || d.Deleted || len(d.Topics) > 0
		if d.Cluster {
			g.Place(view.CoordinatorSlots())
			now := shardRacks(view.Cluster())
			changed = changed || !maps.EqualFunc(racks, now, slices.Equal)
			racks = now
		}
		if changed {
			g.TopicsChanged()
		}
		// Each change sorts all topics, and a bulk request brings a hundred changes.
		const bulk, bulkPause = 16, 200 * time.Millisecond
		if len(d.Topics) >= bulk {
			sleep.For(ctx, bulkPause)
		}
		select {
		case <-ctx.Done():
			return
		case <-changes.C:
		}
	}
}
