//go:build compat

package compat

import (
	"errors"
	"maps"
	"os"
	"strings"
	"testing"
	"time"

	"thermocline/localstack/faults"
)

// often has this tree's brokers do within seconds what could delete something.
var often = map[string]string{"log.retention.check.interval.ms": "500", "log.cleaner.backoff.ms": "500", "tiering.delete.delay.ms": "3000"}

func TestUpgradeByFullStop(t *testing.T) {
	t.Parallel()
	for _, r := range releases {
		t.Run(r.commit, func(t *testing.T) {
			d := newSite(t, r, !r.first).storeData(r, !r.first)
			d.upgrade(0, 1, 2)
			d.checkUpgraded()
		})
	}
}

func TestUpgradeByRolling(t *testing.T) {
	t.Parallel()
	for _, r := range releases {
		t.Run(r.commit, func(t *testing.T) {
			d := newSite(t, r, !r.first).storeData(r, !r.first)
			if r.first {
				d.tryAndGoBackEmpty()
			} else {
				d.tryAndGoBack()
			}
			for i := range d.Brokers {
				d.write()
				d.upgrade(i)
			}
			d.checkUpgraded()
		})
	}
}

// The upgrade to the second release emptied the first one's topics. What it has left of them is kept from now on.
func TestUpgradeByWayOfTheSecondRelease(t *testing.T) {
	first, second := releases[0], releases[1]
	s := newSite(t, first, false)
	must(t, faults.CreateTopic(s.ctx, s.Cluster, "older", partitions, nil))
	s.restart(second.binary(), 0, 1, 2)
	d := s.storeData(second, false)
	d.upgrade(0, 1, 2)
	if older, newer := d.config("older")["retention.ms"], d.config("plain")["retention.ms"]; older != "-1" || newer != "604800000" {
		t.Errorf("expected retention.ms -1 for the first release's topic and a week for the second's, found %s and %s", older, newer)
	}
	d.compare(binary, "after both upgrades")
}

func (d *data) upgrade(brokers ...int) {
	maps.Copy(d.settings, often)
	d.restart(binary, brokers...)
}

// tryAndGoBack gives this tree to all brokers but one, has them work, and returns to the release.
func (d *data) tryAndGoBack() {
	d.upgrade(0)
	d.upgrade(1)
	d.write()
	d.expireNewTopic("tried")
	d.roll(binary)
	d.write()
	// A restart writes snapshots, and whatever a broker notes at its end.
	d.upgrade(0)
	d.restart(d.from.binary(), 0)
	d.restart(d.from.binary(), 1)
	d.write()
	d.compare(d.from.binary(), "after going back")
	d.roll(d.from.binary())
	d.await(d.from.binary(), "replay forever STORE")
}

// tryAndGoBackEmpty gives this tree to one broker, which returns to the release without its data.
func (d *data) tryAndGoBackEmpty() {
	d.upgrade(0)
	d.write()
	d.roll(binary)
	d.install(d.from.binary())
	clear(d.settings)
	d.settings["shards.per.broker"] = "1"
	must(d.t, errors.Join(d.Brokers[0].Stop(), os.RemoveAll(d.DataDir(0))))
	must(d.t, errors.Join(d.RestartBroker(0), faults.ReadyAll(d.ctx, d.Cluster)))
	d.write()
	d.compare(d.from.binary(), "after going back")
}

// expireNewTopic returns once the default retention has run in every shard.
func (d *data) expireNewTopic(topic string) {
	must(d.t, faults.CreateTopic(d.ctx, d.Cluster, topic, 2*partitions, nil))
	d.produce(d.client, topic, time.Now().Add(-8*24*time.Hour))
	d.awaitEmpty(topic)
}

func (d *data) checkUpgraded() {
	t := d.t
	d.compare(binary, "after the upgrade")
	d.write()
	d.expireNewTopic("new")
	d.roll(binary)
	d.compare(binary, "after retention")
	d.compare(d.from.binary(), "with the release's commands")
	if found := strings.Count(d.await(binary, "replay forever STORE"), "\n"); found != len(d.records["forever"]) {
		t.Errorf("expected %d records straight from the bucket, found %d", len(d.records["forever"]), found)
	}
	if !d.from.first {
		return
	}
	d.await(binary, "scrub --verify --reclaim HTTP")
	if status := d.await(binary, "status HTTP"); !strings.Contains(status, "keep all their records: by-size, plain.") || d.config("plain")["retention.ms"] != "-1" {
		t.Errorf("expected that status and the topic's settings tell what is kept, found retention.ms=%s and\n%s", d.config("plain")["retention.ms"], status)
	}
	d.upgrade(0, 1, 2)
	d.expireNewTopic("newer")
	d.compare(binary, "after another restart")
	d.await(binary, "topic alter plain --config retention.ms=604800000 BROKERS")
	d.awaitEmpty("plain")
}
