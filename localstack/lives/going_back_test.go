package lives

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/metadata/schema"
	"thermocline/metadata/settings"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/schemalog"
)

// expectRefusal tries to go back, and checks that the old store stays as it is.
func (s scene) expectRefusal(discard bool, refusal error, says string) {
	before := s.bucket.Keys()
	_, _, err := restore.Rejoin(s.ctx, restore.CopyOptions{From: s.to.Store, To: s.bucket.Store, Say: (&output{}).say}, discard)
	s.expect(err, refusal, says)

	if !slices.Equal(s.bucket.Keys(), before) {
		s.failf("the old store has changed before the refusal")
	}
}

// registerAtThePromotedSite adds a schema that the old site does not know.
func (s scene) registerAtThePromotedSite() {
	log := schemalog.New(schemalog.Options{Store: s.to.Store, Cluster: clusterID, Life: "promoted", Logger: quiet})
	ctx, cancel := context.WithCancel(s.ctx)
	var running sync.WaitGroup
	running.Go(func() { log.Run(ctx) })
	defer running.Wait()
	defer cancel()

	_, err := log.Change(s.ctx, func(state *schema.State) (*schema.Proposal, error) {
		_, proposal, err := state.Register(schema.Request{Subject: "promoted", Schema: schema.Schema{Text: `"string"`}})
		return proposal, err
	})
	s.must(err)
}

func (s scene) restoreThePromotedSiteTo(moment time.Time) {
	o := restore.Options{Store: s.to.Store, To: moment}
	plan, err := restore.Look(s.ctx, o)
	s.must(err)
	_, err = plan.SkipOffsets(s.ctx, o, restore.SkipAuto)
	s.must(err)
	s.must(plan.Carry(s.ctx, o, 0))
}

// A merge leaves the promoted site with segments that the old one has only under other names.
func TestGoingBackReadsTheSegmentsThatOnlyThePromotedSiteHas(t *testing.T) {
	inScene(t, func(s scene) {
		s.promoteWithoutALoss()

		merged := keysIn(s.to, "segments/")[0]
		s.bucket.take(merged)
		s.to.flipByte(merged)
		s.expectRefusal(true, restore.ErrCopyLoss, merged)
	})
}

func TestAPromotedStoreThatHasMovedStillKnowsTheOldSite(t *testing.T) {
	inScene(t, func(s scene) {
		s.useRegistry(true)
		s.promoteWithoutALoss()
		for _, key := range s.to.Keys() {
			if format.LayoutOf(key).Handling == format.Local {
				s.to.take(key)
			}
		}

		done, err := (&restore.Promotion{Copy: s.to.Store, Old: s.bucket.Store}).Open(s.ctx)
		if s.must(err); !done {
			s.failf("expected a promotion that has ended")
		}

		schema := schemalog.EntryKey(clusterID, 1)
		s.to.flipByte(schema)
		s.expectRefusal(true, restore.ErrCopyLoss, schema+", of which the destination has the only intact copy")
	})
}

func TestChangesThatOnlyTheOldSiteHasAreNamed(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))

		rule := map[string]string{"principal": "User:eve", "name": "a", "permission": "2"}
		acl := metadata.DynamicConfig{Kind: metadata.ACLConfig, Name: "74c963f3aa", Config: rule}
		_, err := metadata.AlterConfig(s.ctx, s.broker.etcd, acl)
		s.must(err)
		s.create("late")
		s.checkpoint()
		s.stop()

		_, _, _, err = s.open(s.to.Store, nil).AfterLoss(s.ctx)
		s.must(err)
		remainder, err := restore.FindRemainder(s.ctx, s.to.Store, s.bucket.Store)
		s.must(err)

		if want := []string{`acl that denies "User:eve" on "a" (74c963f3) was added`, "topic late was added"}; !slices.Equal(remainder.Changes, want) {
			s.failf("expected %q, found %q", want, remainder.Changes)
		}
	})
}

func TestAPromotionNamesTheNewestCheckpointAndSchemaIfTheyAreLost(t *testing.T) {
	inScene(t, func(s scene) {
		s.useRegistry(true)
		s.must(s.round(restore.CopyOptions{}))
		s.checkpoint()
		s.must(s.round(restore.CopyOptions{}))
		s.stop()

		s.to.take(format.CutKey(clusterID, s.plan(s.to.Store).Cut.Number))
		s.to.take(schemalog.EntryKey(clusterID, 1))

		said, promotion := &output{}, s.open(s.to.Store, nil)
		promotion.Say = said.say
		plan, _, _, err := promotion.AfterLoss(s.ctx)
		if s.must(err); !said.has("has lost checkpoint") || !strings.Contains(fmt.Sprint(plan.Gaps), schemalog.EntryKey(clusterID, 1)) {
			s.failf("expected both to be named, found %q and the gaps %v", said.lines, plan.Gaps)
		}
	})
}

func TestARestoreToBeforeThePromotionLeavesRecordsBehind(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		moment := time.Now()
		s.sleep(time.Minute)
		s.grow(3)
		s.promoteWithoutALoss()

		s.restoreThePromotedSiteTo(moment)

		left, _, err := restore.Rejoin(s.ctx, restore.CopyOptions{From: s.to.Store, To: s.bucket.Store, Say: (&output{}).say}, false)
		if s.expect(err, restore.ErrLeftBehind, ""); len(left) == 0 {
			s.failf("expected the records since that time to be named")
		}
	})
}

func TestGoingBackReadsWhatTheCopierNeedsBeforeItDeletes(t *testing.T) {
	inScene(t, func(s scene) {
		s.promoteWithoutALoss()
		for _, state := range []format.Folder{format.FolderCopyState, format.FolderSpareCopyState} {
			s.to.write(state.In(clusterID), []byte("damaged"))
		}
		s.expectRefusal(true, format.ErrCorrupt, "delete it and its spare")
	})
}

func TestTrimsAndGroupsThatOnlyTheOldSiteHasAreNamed(t *testing.T) {
	for _, copied := range []bool{false, true} {
		t.Run(fmt.Sprint("copied=", copied), func(t *testing.T) {
			inScene(t, func(s scene) {
				s.must(s.round(restore.CopyOptions{}))

				p := s.history.partitions()[0]
				s.writable(p.key()).do(&partition.DeleteRecords{Key: p.key(), Offset: 5})
				s.commitOffset()
				s.sleep(5 * time.Minute)
				s.checkpoint()
				s.stop()

				expected := []string{"topic " + p.topic.name + ", partition 0, before offset 5", readers}
				if copied {
					s.must(s.round(restore.CopyOptions{}))
					expected = nil
				}

				s.promote(s.to)
				remainder, err := restore.FindRemainder(s.ctx, s.to.Store, s.bucket.Store)
				s.must(err)
				if !slices.Equal(slices.Concat(remainder.Trims, remainder.Groups), expected) || !remainder.Empty() {
					s.failf("expected only %q, found %+v", expected, remainder)
				}
			})
		})
	}
}

// The promoted site goes by the retention that the copy has. The operator repeats the change there, perhaps too late.
func TestARetentionThatOnlyTheOldSiteHadRaisedStaysNamed(t *testing.T) {
	for after, named := range map[string]bool{"31536000000": true, "-1": true, "86400000": false} {
		t.Run(after, func(t *testing.T) {
			inScene(t, func(s scene) {
				topic := s.history.partitions()[0].topic.name
				retain := func(ms string) {
					_, err := metadata.UpdateTopic(s.ctx, s.broker.etcd, topic, func(row *metadata.Topic) error {
						row.Config = map[string]string{"retention.ms": ms}
						return nil
					})
					s.must(err)
					s.sleep(5 * time.Minute)
					s.checkpoint()
				}

				retain("604800000")
				s.must(s.round(restore.CopyOptions{}))
				retain(after)
				s.stop()

				old := s.bucket.Store
				s.promote(s.to)
				s.bucket.Store = s.to.Store
				s.must(s.start(s.join()))
				retain(after)

				remainder, err := restore.FindRemainder(s.ctx, s.to.Store, old)
				s.must(err)
				if slices.Contains(remainder.Retentions, "topic "+topic+", by retention.ms") != named || remainder.Empty() == named {
					s.failf("expected that the topic is named: %t, found %+v", named, remainder)
				}
			})
		})
	}
}

// No recorded setting need explain it: the old brokers may have had a default that no checkpoint tells of.
func TestWhatOnlyThePromotedSiteHasDeletedIsNamed(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		s.stop()

		old := s.bucket.Store
		s.promote(s.to)
		s.bucket.Store = s.to.Store
		s.must(s.start(s.join()))

		expect := func(names ...string) {
			s.sleep(5 * time.Minute)
			s.checkpoint()

			remainder, err := restore.FindRemainder(s.ctx, s.to.Store, old)
			s.must(err)
			if !slices.Equal(remainder.Deleted, names) || !remainder.Empty() {
				s.failf("expected only %q, found %+v", names, remainder)
			}
		}
		expect()

		p := s.history.partitions()[0]
		s.writable(p.key()).do(&partition.DeleteRecords{Key: p.key(), Offset: 5})
		expect("topic " + p.topic.name)
	})
}

func TestRowsThatThePromotedSitesRetentionHasTakenAreNamed(t *testing.T) {
	for _, mode := range []string{settings.ModeAppend, settings.ModeUpsert} {
		t.Run(mode, func(t *testing.T) {
			inScene(t, func(s scene) {
				s.createWith("rows", map[string]string{"retention.ms": "-1", settings.TableValues: "text", settings.TableRetention: "-1", settings.TableMode: mode})
				p := s.history.topics[len(s.history.topics)-1].partitions[0]
				s.upsert(p, "eve", []byte("replaced"))
				s.upsert(p, "eve", []byte("only in the table"))
				s.promoteWithoutALoss()

				old := s.bucket.Store
				s.bucket.Store = s.to.Store
				s.must(s.start(s.join()))

				isNamed := func() bool {
					s.checkpoint()
					remainder, err := restore.FindRemainder(s.ctx, s.to.Store, old)
					if s.must(err); len(remainder.RowsBack) > 0 {
						s.failf("expected no rows to be back, found %q", remainder.RowsBack)
					}
					return slices.Contains(remainder.Deleted, "table rows")
				}
				if isNamed() {
					s.failf("expected equal tables not to be named")
				}

				_, err := metadata.UpdateTopic(s.ctx, s.broker.etcd, "rows", func(t *metadata.Topic) error {
					t.Config[settings.TableRetention] = "60000"
					return nil
				})
				s.must(err)
				for range 3 {
					s.sleep(time.Hour)
					s.fillTable(p)
				}

				if !isNamed() {
					s.failf("expected the table to be named")
				}
			})
		})
	}
}

func TestGoingBackNamesATableThatThePromotedSiteHasDeleted(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.createTable()
		s.addRows(p)
		s.promoteWithoutALoss()

		old := s.bucket.Store
		s.bucket.Store = s.to.Store
		s.must(s.start(s.join()))
		_, _, err := metadata.DeleteTopic(s.ctx, s.broker.etcd, p.topic.name, p.topic.id)
		s.must(err)
		s.checkpoint()

		said := &output{}
		_, _, err = restore.Rejoin(s.ctx, restore.CopyOptions{From: s.to.Store, To: old, Say: said.say}, false)
		if s.must(err); !said.has("gives up the records of table " + p.topic.name) {
			s.failf("expected the table to be named, found %q", said.lines)
		}
	})
}

func TestCompactionBeyondTheCopyIsNamed(t *testing.T) {
	for _, copied := range []bool{false, true} {
		t.Run(fmt.Sprint("copied=", copied), func(t *testing.T) {
			inScene(t, func(s scene) {
				s.createWith("keys", topicConfigs[2])
				p := s.history.topics[len(s.history.topics)-1].partitions[0]
				writeAndCompact := func() {
					for range 10 {
						s.write(p, nil)
					}
					s.writable(p.key()).upload()
					s.writable(p.key()).compact()
					s.sleep(5 * time.Minute)
					s.checkpoint()
				}

				writeAndCompact()
				s.must(s.round(restore.CopyOptions{}))
				from := p.end
				writeAndCompact()
				s.stop()

				expected := []string{fmt.Sprintf("topic keys, partition 0, offsets %d to %d", from, p.end-1)}
				if copied {
					s.must(s.round(restore.CopyOptions{}))
					expected = nil
				}

				s.promote(s.to)
				remainder, err := restore.FindRemainder(s.ctx, s.to.Store, s.bucket.Store)
				s.must(err)
				if !slices.Equal(remainder.Compactions, expected) {
					s.failf("expected %q, found %q", expected, remainder.Compactions)
				}
			})
		})
	}
}

func TestATransactionThatAnEarlierRestoreHasAbortedIsNotBeyondTheCopy(t *testing.T) {
	inScene(t, func(s scene) {
		s.createWith("keys", topicConfigs[2])
		p := s.history.topics[len(s.history.topics)-1].partitions[0]
		s.openTransaction(s.producers[0], p)
		s.writable(p.key()).upload()
		s.checkpoint()
		s.restore()

		for range 10 {
			s.write(p, nil)
		}
		s.writable(p.key()).upload()
		s.writable(p.key()).compact()
		s.sleep(5 * time.Minute)
		s.checkpoint()
		s.stop()

		s.must(s.round(restore.CopyOptions{}))
		s.promote(s.to)
		remainder, err := restore.FindRemainder(s.ctx, s.to.Store, s.bucket.Store)
		s.must(err)
		if len(remainder.Compactions) > 0 {
			s.failf("expected nothing beyond a copy that has all records, found %q", remainder.Compactions)
		}
	})
}

// The old site may have committed the later one, but not the one that its own restore has aborted.
func TestThePromotionRecordsOnlyTheTransactionsThatItAborts(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.history.partitions()[0]
		s.openTransaction(s.producers[0], p)
		s.writable(p.key()).upload()
		s.checkpoint()
		s.restore()

		first := s.openTransaction(s.producers[0], p)
		s.writable(p.key()).upload()
		s.checkpoint()
		s.stop()

		s.must(s.round(restore.CopyOptions{}))
		s.promote(s.to)
		ends, err := restore.ReadEnds(s.ctx, s.to.Store, s.bucket.Store)
		s.must(err)
		if _, aborted := ends.Of(p.key()); len(aborted) != 1 || aborted[0].FirstOffset != first {
			s.failf("expected only the transaction that begins at offset %d, found %+v", first, aborted)
		}
	})
}

// The copy has the tombstones, and also the values that they have erased at the old site.
func TestCompactionThatAFailoverHasUndoneIsNamed(t *testing.T) {
	for _, copied := range []bool{false, true} {
		t.Run(fmt.Sprint("copied=", copied), func(t *testing.T) {
			inScene(t, func(s scene) {
				s.createWith("keys", topicConfigs[2])
				p := s.history.topics[len(s.history.topics)-1].partitions[0]
				for range 10 {
					s.write(p, nil)
				}
				s.writable(p.key()).upload()
				s.sleep(5 * time.Minute)
				s.checkpoint()
				s.must(s.round(restore.CopyOptions{}))

				s.writable(p.key()).compact()
				s.sleep(5 * time.Minute)
				s.checkpoint()
				s.stop()

				expected := []string{fmt.Sprintf("topic keys, partition 0, offsets 0 to %d", p.end-1)}
				if copied {
					s.must(s.round(restore.CopyOptions{}))
					expected = nil
				}

				s.promote(s.to)
				remainder, err := restore.FindRemainder(s.ctx, s.to.Store, s.bucket.Store)
				s.must(err)
				if !slices.Equal(remainder.Uncompacted, expected) || !remainder.Empty() {
					s.failf("expected only %q, found %+v", expected, remainder)
				}
			})
		})
	}
}

func TestTheLastSchemaThatACopyHasLostKeepsItsNumber(t *testing.T) {
	inScene(t, func(s scene) {
		s.useRegistry(true)
		s.stop()
		s.must(s.round(restore.CopyOptions{}))

		s.to.take(schemalog.EntryKey(clusterID, 1))
		_, _, _, err := s.open(s.to.Store, nil).AfterLoss(s.ctx)
		s.must(err)
		s.registerAtThePromotedSite()

		remainder, err := restore.FindRemainder(s.ctx, s.to.Store, s.bucket.Store)
		s.must(err)
		_, err = remainder.BringOver(s.ctx, s.to.Store, s.bucket.Store)
		s.must(err)

		if found := s.subjectsIn(s.to); !slices.Equal(found, []string{"promoted", "s0"}) {
			s.failf("expected the subjects of both sites, found %q", found)
		}
	})
}

// The third restore returns to the life that the first has begun, which lacks what the second has brought back.
func TestALaterRestoreToBeforeThePromotionRaisesNoEnds(t *testing.T) {
	inScene(t, func(s scene) {
		now := func() time.Time {
			s.sleep(time.Minute)
			defer s.sleep(time.Minute)
			return time.Now()
		}

		s.must(s.round(restore.CopyOptions{}))
		early := now()
		s.grow(3)
		late := now()
		s.promoteWithoutALoss()

		now()
		s.restoreThePromotedSiteTo(early)
		afterTheFirst := now()
		s.restoreThePromotedSiteTo(late)
		now()
		s.restoreThePromotedSiteTo(afterTheFirst)

		left, _, err := restore.Rejoin(s.ctx, restore.CopyOptions{From: s.to.Store, To: s.bucket.Store, Say: (&output{}).say}, false)
		if s.expect(err, restore.ErrLeftBehind, ""); len(left) == 0 {
			s.failf("expected the records since the early time to be named")
		}
	})
}

// The copy has a trim whose records were not uploaded yet, so the promoted partition ends within a batch.
func TestAnExportHasTheRestOfABatchThatATrimHasCut(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.history.partitions()[0]
		var base int64
		for base = p.end; p.end < base+2; s.write(p, nil) {
			base = p.end
		}

		s.writable(p.key()).do(&partition.DeleteRecords{Key: p.key(), Offset: base + 1})
		s.checkpoint()
		s.must(s.round(restore.CopyOptions{}))
		s.promote(s.to)
		s.closeShards()
		s.checkpoint()
		s.stop()

		ends, err := restore.ReadEnds(s.ctx, s.to.Store, s.bucket.Store)
		s.must(err)
		if exported := s.export(p, ends); int64(len(exported)) != p.end-base-1 {
			s.failf("expected the offsets %d to %d, found %v", base+1, p.end-1, exported)
		}
	})
}

func TestARestoreToBeforeThePromotionMakesNoSchemaACommonOne(t *testing.T) {
	inScene(t, func(s scene) {
		s.useRegistry(true)
		s.must(s.round(restore.CopyOptions{}))
		moment := time.Now()
		s.sleep(time.Minute)
		s.promoteWithoutALoss()

		// Each site gives the second entry, and with it one id, to a schema of its own.
		s.registerAtTheOldSite()
		s.registerAtThePromotedSite()
		s.restoreThePromotedSiteTo(moment)
		s.to.flipByte(schemalog.EntryKey(clusterID, 2))

		remainder, err := restore.FindRemainder(s.ctx, s.to.Store, s.bucket.Store)
		s.must(err)
		if len(remainder.Objects) > 0 || len(remainder.Damage) != 1 {
			s.failf("expected damage that the old site cannot mend, found %+v", remainder)
		}
	})
}

// One copy is of the first life. The other has followed a restore, and is taken back to before it.
func TestARestoreToBeforeThePromotionForgetsNoFormerLife(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		moment, other := time.Now(), s.duplicate(s.to)
		s.sleep(time.Minute)
		s.stop()

		s.restoreIn(s.bucket.Store, restore.Options{})
		s.must(s.round(restore.CopyOptions{}))
		s.promote(s.to)
		s.promote(other)

		s.restoreThePromotedSiteTo(moment)
		if !s.fences(s.to, other) {
			s.failf("expected that the other promoted copy is fenced")
		}
	})
}

func TestGoingBackAsksForTheRightToDeleteFirst(t *testing.T) {
	inScene(t, func(s scene) {
		s.promoteWithoutALoss()

		old := faulty.New(s.bucket.Store, 1)
		old.SetHook(func(op faulty.Op) error {
			if op.Kind == object.OpPut {
				s.t.Errorf("expected no change before the refusal, found a write of %s", op.Key)
			}
			if op.Kind == object.OpDelete {
				return object.NewError("delete", op.Key, object.ErrDenied, nil)
			}
			return nil
		})

		_, _, err := restore.Rejoin(s.ctx, restore.CopyOptions{From: s.to.Store, To: old, Say: (&output{}).say}, true)
		s.expect(err, object.ErrDenied, "keys that may delete")
	})
}
