package lives

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"thermocline/ingest/archive"
	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
)

// restoreToBeforeThePromotion does that at the promoted site. It returns a backup from between the two.
func (s scene) restoreToBeforeThePromotion() (backup *bucket) {
	s.must(s.round(restore.CopyOptions{}))
	back := restore.Options{Store: s.to.Store, To: time.Now().Add(time.Second)}
	s.sleep(time.Minute)
	s.grow(1)

	backup = s.duplicate(s.to)
	s.promoteUnheard()
	s.must(s.round(restore.CopyOptions{From: s.to.Store, To: backup.Store}))

	s.sleep(time.Minute)
	plan, err := restore.Look(s.ctx, back)
	s.must(err)
	s.must(plan.Carry(s.ctx, back, 0))
	return backup
}

// The ends from before the restore would vouch for records that only the first site has now.
func TestABackupGetsLoweredEndsAlthoughARoundIsCutOff(t *testing.T) {
	inScene(t, func(s scene) {
		backup := s.restoreToBeforeThePromotion()
		keys := s.to.Keys()
		ends := keys[slices.IndexFunc(keys, func(key string) bool { return strings.HasSuffix(key, ".ends") })]

		cutOff := faulty.New(backup.Store, 1)
		cutOff.SetHook(func(op faulty.Op) error {
			if op.Kind == object.OpPut && op.Key == ends {
				return faulty.ErrAway
			}
			return nil
		})
		s.expect(s.round(restore.CopyOptions{From: s.to.Store, To: cutOff}), faulty.ErrAway, "")
		if slices.Contains(backup.Keys(), ends) {
			s.failf("expected the ends from before the restore to be gone")
		}

		s.must(s.round(restore.CopyOptions{From: s.to.Store, To: backup.Store}))
		if !slices.Contains(backup.Keys(), ends) || !bytes.Equal(backup.read(ends), s.to.read(ends)) {
			s.failf("expected the next round to bring the source's ends")
		}
	})
}

// Version 0.3.0 records no time, so all its promotions have the same one.
func TestABackupTellsTwoPromotionsOfTheSameTimeApart(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		stale, backup := s.duplicate(s.to), s.duplicate(s.to)

		for range 4 {
			s.grow(1)
		}
		s.promoteUnheard()
		s.promote(stale)

		s.must(s.round(restore.CopyOptions{From: stale.Store, To: backup.Store}))
		s.expect(s.round(restore.CopyOptions{From: s.to.Store, To: backup.Store}), restore.ErrCopyRefused, "another site")
	})
}

// The controller writes checkpoints while it waits for enough brokers to place the shards on.
func TestACopierMayStartBeforeTheClusterHasShards(t *testing.T) {
	inScene(t, func(s scene) {
		early := s.emptyBucket()
		early.write(format.MarkerKey, s.bucket.read(format.MarkerKey))

		first, err := archive.ReadCut(s.ctx, s.bucket.Store, clusterID, 1)
		s.must(err)
		first.Snapshots = nil
		first.Rows = slices.DeleteFunc(first.Rows, func(r format.CutRow) bool { return r.Key != "cluster" })
		_, err = archive.WriteCut(s.ctx, early.Store, first)
		s.must(err)

		s.must(s.round(restore.CopyOptions{From: early.Store}))
		s.must(s.round(restore.CopyOptions{}))
		if problems := s.drillProblems(s.to.Store); len(problems) > 0 {
			s.failf("expected a whole copy, found %q", problems)
		}
	})
}

// restoreAndStart makes a store the cluster's, whose brokers have stopped.
func (s scene) restoreAndStart(store *memory.Store) {
	s.bucket.Store = store
	s.sleep(3 * time.Minute)
	s.restoreIn(store, restore.Options{})
	s.sleep(time.Second)
	s.must(s.start(s.join()))
}

func (s scene) expectOtherHistory() {
	_, err := s.copier(restore.CopyOptions{}).Verify(s.ctx)
	s.expect(err, restore.ErrCopyRefused, "histories differ")
	s.expect(s.round(restore.CopyOptions{}), restore.ErrCopyRefused, "histories differ")
}

func TestACopyDoesNotFollowABucketThatWasPutBackAndRestored(t *testing.T) {
	for name, c := range map[string]struct {
		checkpoint bool
		restores   int
	}{
		"without the last segment":             {false, 1},
		"without the last segment, twice":      {false, 2},
		"without the last checkpoint":          {true, 1},
		"beyond that checkpoint's number then": {true, 2},
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s scene) {
				older := s.duplicate(s.bucket)

				p := s.history.partitions()[0]
				s.write(p, nil)
				s.writable(p.key()).upload()
				if c.checkpoint {
					s.checkpoint()
				}
				s.must(s.round(restore.CopyOptions{}))

				for range c.restores {
					s.stop()
					s.restoreAndStart(older.Store)
					s.checkpoint()
				}
				s.expectOtherHistory()
			})
		})
	}
}

// Somebody has restored a clone of the bucket, and given its copier the cluster's copy.
func TestACopyOfACloneDoesNotFollowARestoreOfTheCluster(t *testing.T) {
	for name, expired := range map[string]bool{"with the checkpoint of that number": false, "without it": true} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s scene) {
				s.must(s.round(restore.CopyOptions{}))
				own, clone := s.bucket.Store, s.duplicate(s.bucket).Store
				member := s.stop()

				s.restoreAndStart(clone)
				s.checkpoint()
				s.stop()
				s.must(s.round(restore.CopyOptions{}))

				s.bucket.Store = own
				s.must(s.start(member))
				for range 6 {
					s.sleep(time.Minute)
					s.checkpoint()
				}
				s.stop()

				s.restoreAndStart(own)
				s.checkpoint()
				if expired {
					s.bucket.take(format.CutKey(clusterID, s.plan(s.to.Store).Cut.Number))
				}
				s.expectOtherHistory()
			})
		})
	}
}

func TestAFailedRequestDoesNotHideThatABucketWasPutBackAndRestored(t *testing.T) {
	inScene(t, func(s scene) {
		older := s.duplicate(s.bucket)

		p := s.history.partitions()[0]
		s.write(p, nil)
		s.writable(p.key()).upload()
		s.must(s.round(restore.CopyOptions{}))

		s.stop()
		s.restoreAndStart(older.Store)
		s.checkpoint()
		s.stop()

		for n, reached := int64(1), true; reached; n++ {
			var failed atomic.Bool
			source := faulty.New(older.Store, 1)
			source.SetHook(func(op faulty.Op) error {
				if op.N != n {
					return nil
				}
				failed.Store(true)
				return faulty.ErrAway
			})

			if s.round(restore.CopyOptions{From: source}) == nil {
				s.failf("request %d fails: expected the round to fail, found that the copy has followed", n)
			}
			reached = failed.Load()
		}
	})
}

// The source has no checkpoint of the copy's life any more. A checkpoint names only the last three lives before its own.
func TestACopyThatHasPausedFollowsTheRestoresOfItsCluster(t *testing.T) {
	for _, restores := range []int{1, 4} {
		t.Run(fmt.Sprint("restores=", restores), func(t *testing.T) {
			inScene(t, func(s scene) {
				s.must(s.round(restore.CopyOptions{}))
				copied := s.plan(s.to.Store).Cut

				for range restores {
					s.stop()
					s.restoreAndStart(s.bucket.Store)
					s.checkpoint()
				}

				for number := range s.plan(s.bucket.Store).Cut.Number {
					if head, err := archive.ReadHead(s.ctx, s.bucket.Store, clusterID, number); err == nil && head.Owner == copied.Owner {
						s.bucket.take(format.CutKey(clusterID, number))
					}
				}
				s.must(s.round(restore.CopyOptions{}))
			})
		})
	}
}

// Once the checkpoint that the restore has written is gone, nothing keeps the segments of the life before from a merge.
func TestACopyFollowsARestoredSourceThatNoLongerHasItsLastSegment(t *testing.T) {
	inScene(t, func(s scene) {
		s.upload(1)
		s.must(s.round(restore.CopyOptions{}))
		copied, segments := s.plan(s.to.Store).Cut.Number, keysIn(s.to, "segments/")

		s.stop()
		s.restoreAndStart(s.bucket.Store)
		s.checkpoint()

		s.bucket.take(format.CutKey(clusterID, copied+1))
		s.bucket.take(segments[len(segments)-1])
		s.must(s.round(restore.CopyOptions{}))
	})
}

// The source's ends name the copy's life among those that it descends from, whichever way the bucket has come.
func TestACopyDoesNotFollowThePromotionOfABucketThatWasPutBackAndRestored(t *testing.T) {
	for _, putBack := range []bool{false, true} {
		t.Run(fmt.Sprint("put back=", putBack), func(t *testing.T) {
			inScene(t, func(s scene) {
				s.createWith("kept", map[string]string{"cleanup.policy": "compact"})
				s.checkpoint()

				restored := s.bucket.Store
				if putBack {
					restored = s.duplicate(s.bucket).Store
				}

				p := s.history.topics[len(s.history.topics)-1].partitions[0]
				s.write(p, nil)
				s.writable(p.key()).upload()
				s.must(s.round(restore.CopyOptions{}))

				s.stop()
				s.restoreAndStart(restored)
				s.checkpoint()
				s.stop()

				second := s.emptyBucket()
				s.must(s.round(restore.CopyOptions{To: second.Store}))
				s.promote(second)

				err := s.round(restore.CopyOptions{From: second.Store})
				if putBack {
					s.expect(err, restore.ErrCopyRefused, "histories differ")
				} else {
					s.must(err)
				}
			})
		})
	}
}

// copyARecordOfANewTopic also returns the bucket as it was before that record.
func (s scene) copyARecordOfANewTopic() (_ *partitionLog, older *memory.Store) {
	s.createWith("kept", topicConfigs[0])
	s.checkpoint()
	older = s.duplicate(s.bucket).Store

	p := s.history.topics[len(s.history.topics)-1].partitions[0]
	s.write(p, nil)
	s.writable(p.key()).upload()
	s.must(s.round(restore.CopyOptions{}))
	s.stop()
	return p, older
}

// promoteANewCopy stops the cluster, and returns the store of the site that replaces it.
func (s scene) promoteANewCopy() *memory.Store {
	s.checkpoint()
	s.stop()

	second := s.emptyBucket()
	s.must(s.round(restore.CopyOptions{To: second.Store}))
	s.promote(second)
	return second.Store
}

func TestACopyDoesNotFollowAPromotedDescendantWithOtherRecordsAtItsOffsets(t *testing.T) {
	inScene(t, func(s scene) {
		p, older := s.copyARecordOfANewTopic()
		s.restoreAndStart(older)

		again := &partitionLog{topic: p.topic}
		for again.end < p.end {
			s.write(again, nil)
		}
		s.writable(p.key()).upload()
		promoted := s.promoteANewCopy()

		// A segment that cannot be read for now does not hide that.
		source := faulty.New(promoted, 1)
		source.SetHook(func(op faulty.Op) error {
			if op.Kind == object.OpGet && format.LayoutOf(op.Key).Folder == format.KindSegment.Folder() {
				return faulty.ErrAway
			}
			return nil
		})
		before := s.to.Keys()
		if s.expect(s.round(restore.CopyOptions{From: source}), nil, "the source"); !slices.Equal(s.to.Keys(), before) {
			s.failf("the copy has changed before the comparison")
		}

		s.expect(s.round(restore.CopyOptions{From: promoted}), restore.ErrCopyRefused, "histories differ")
	})
}

func TestACopyFollowsAPromotedDescendantThatHasDeletedItsLastRecords(t *testing.T) {
	for _, withTopic := range []bool{false, true} {
		t.Run(fmt.Sprint("with their topic=", withTopic), func(t *testing.T) {
			inScene(t, func(s scene) {
				p, _ := s.copyARecordOfANewTopic()
				s.restoreAndStart(s.bucket.Store)

				if withTopic {
					_, _, err := metadata.DeleteTopic(s.ctx, s.broker.etcd, p.topic.name, p.topic.id)
					s.must(err)
					s.reconcile()
				} else {
					s.writable(p.key()).do(&partition.DeleteRecords{Key: p.key(), Offset: p.end})
				}
				s.must(s.round(restore.CopyOptions{From: s.promoteANewCopy()}))
			})
		})
	}
}

func TestACopyFollowsAPromotedDescendantThatHasCompactedItsLastRecords(t *testing.T) {
	inScene(t, func(s scene) {
		s.createWith("keys", topicConfigs[2])
		s.checkpoint()

		p := s.history.topics[len(s.history.topics)-1].partitions[0]
		writeAllKeys := func() {
			for range 20 {
				s.write(p, nil)
			}
			s.writable(p.key()).upload()
		}
		writeAllKeys()
		s.must(s.round(restore.CopyOptions{}))
		s.stop()

		s.restoreAndStart(s.bucket.Store)
		writeAllKeys()
		s.writable(p.key()).compact()
		s.sleep(5 * time.Minute)

		s.must(s.round(restore.CopyOptions{From: s.promoteANewCopy()}))
	})
}
