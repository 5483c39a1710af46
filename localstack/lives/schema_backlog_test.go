package lives

import (
	"fmt"
	"testing"

	"thermocline/ingest/restore"
	"thermocline/metadata/schema"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
)

const schemaBacklog = 50

// copyBacklog registers schemas, and runs a round that calls before ahead of each PUT of one.
func (s scene) copyBacklog(before func(key string)) error {
	s.must(s.round(restore.CopyOptions{}))

	log, stop := s.openRegistry("")
	defer stop()

	for n := range schemaBacklog {
		_, err := log.Change(s.ctx, func(state *schema.State) (*schema.Proposal, error) {
			_, proposal, err := state.Register(schema.Request{Subject: fmt.Sprint("imported", n), Schema: schema.Schema{Text: `"string"`}})
			return proposal, err
		})
		s.must(err)
	}

	link := faulty.New(s.to.Store, 1)
	link.SetHook(func(op faulty.Op) error {
		if op.Kind == object.OpPut && format.LayoutOf(op.Key).Folder == format.FolderSchemaEntries {
			before(op.Key)
		}
		return nil
	})
	return s.round(restore.CopyOptions{To: link})
}

func TestASchemaThatAnotherCopierHasJustWrittenCountsAsCopied(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.copyBacklog(func(key string) { s.to.write(key, s.bucket.read(key)) }))
	})
}

func TestAnotherSchemaUnderTheSameNumberDoesNot(t *testing.T) {
	inScene(t, func(s scene) {
		err := s.copyBacklog(func(key string) { s.to.write(key, []byte("another")) })
		s.expect(err, object.ErrExists, "")
	})
}

func TestAPromotionEndsACopierAmidABacklogOfSchemas(t *testing.T) {
	inScene(t, func(s scene) {
		copied := 0
		err := s.copyBacklog(func(string) {
			copied++
			s.to.write(format.FolderPromoted.In(clusterID), []byte("{}"))
		})

		if err == nil || copied >= schemaBacklog {
			s.failf("expected a refusal before the last entry, found %v after %d", err, copied)
		}
	})
}
