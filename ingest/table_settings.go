package ingest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/acl"
	"thermocline/ingest/wire"
	"thermocline/metadata"
	"thermocline/metadata/settings"
)

// countWithin bounds the count of the rows that a change would delete. Our clients wait ten seconds for a response.
const countWithin = 8 * time.Second

type countLossFunc = func(context.Context, *metadata.Topic, settings.TableRemoval) (settings.TableLoss, error)

// UseTables tells the server how to count the rows that a change would take from a topic's table. It is called before Serve.
func (s *Server) UseTables(countLoss countLossFunc) { s.configs.countLoss = countLoss }

// admitTable checks the settings that a request gives a topic's table, and puts the brokers' own state into them.
// now and ops are nil for a new topic.
func admitTable(r *wire.Request, topic string, now, next map[string]string, ops []alterOp) error {
	if err := settings.CheckTable(next); err != nil {
		return err
	}

	// Offsets that a client has copied from another topic would take rows from this one's table.
	// Those that the table has ignored must not apply when it stops doing so.
	keepValue(now, next, settings.TableDeleted)
	if settings.TableOf(now).IgnoresDeletions || deletes(ops, settings.TableDeleted) {
		delete(next, settings.TableDeleted)
	}

	keepValue(now, next, settings.TableOwner)
	if r.Authorizer() == nil {
		return nil
	}
	return assignOwner(r, topic, now, next, deletes(ops, settings.TableOwner))
}

// keepValue undoes what a request has done to a setting.
func keepValue(now, next map[string]string, name string) {
	delete(next, name)
	if value, had := now[name]; had {
		next[name] = value
	}
}

// assignOwner makes the sender the table's owner if the request changes what that decodes, or asks for it.
// Other settings leave the owner alone: an operator who changes the retention must not end the decoding.
func assignOwner(r *wire.Request, topic string, now, next map[string]string, takesOver bool) error {
	old, table := settings.TableOf(now), settings.TableOf(next)
	if table.DecodesAs(old) && !takesOver {
		return nil
	}

	for _, s := range []struct{ setting, old, subject string }{
		{settings.TableKeySubject, old.KeySubject, table.KeySubject},
		{settings.TableValueSubject, old.ValueSubject, table.ValueSubject},
	} {
		// Who may read the table may read the topic's own subjects anyway.
		resource := acl.Subject(s.subject)
		unused := s.subject == "" || s.subject == s.old && !table.Enabled()
		if unused || resource == acl.Topic(topic) || r.May(acl.Describe, resource) {
			continue
		}

		return refuse(kerr.TopicAuthorizationFailed, fmt.Sprintf("%s=%.200s has the table read that subject: %s needs an ACL that allows Describe on %.300v",
			s.setting, s.subject, r.Who().Principal, resource))
	}

	delete(next, settings.TableOwner)
	if table.Enabled() {
		next[settings.TableOwner] = settings.Owner(r.Who()).String()
	}
	return nil
}

// checkTableRemoval lets a setting be left out if that is known to take no row, as in a topic that was never compacted.
func (s *configHandler) checkTableRemoval(ctx context.Context, topic string, now, next map[string]string) error {
	refusal := s.settings().CheckTableRemoval(now, next)
	removal := s.settings().TableRemoval(now, next)
	if refusal == nil || removal.After.Compacted || settings.CheckTableChange(now, next) != nil {
		return refusal
	}

	if loss, err := s.countTableLoss(ctx, topic, removal); err != nil || loss.Tombstones > 0 {
		return refusal
	}
	return nil
}

// addTableLoss tells a client that only validates a change how many rows that would delete. Our commands
// need no other port for it than the one that they are logged in to.
func (s *configHandler) addTableLoss(ctx context.Context, res *alterResource, answer *alterAnswer, removal settings.TableRemoval) error {
	deletion, err := announcedDeletion(res)
	if err != nil {
		return err
	}
	if deletion != nil {
		removal = deletion.Removal()
	}

	loss, err := s.countTableLoss(ctx, answer.ResourceName, removal)
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("reading the table has taken more than %v", countWithin)
	}
	if err != nil {
		loss = settings.TableLoss{Uncounted: err.Error()}
	}

	text, _ := json.Marshal(loss) // It has only numbers and a text.
	answer.UnknownTags.Set(settings.TableLossTag, text)
	return nil
}

// announcedDeletion returns nil unless a request asks what a deletion would take.
func announcedDeletion(res *alterResource) (deletion *settings.TableDeletion, err error) {
	res.UnknownTags.Each(func(tag uint32, text []byte) {
		if tag == settings.TableDeletionTag {
			err = json.Unmarshal(text, &deletion)
		}
	})
	if err != nil {
		return nil, refuse(kerr.InvalidRequest, fmt.Sprintf("expected a deletion as JSON in the tagged field %d: %.200v", settings.TableDeletionTag, err))
	}
	return deletion, nil
}

func (s *configHandler) countTableLoss(ctx context.Context, topic string, removal settings.TableRemoval) (settings.TableLoss, error) {
	if !removal.Any() {
		return settings.TableLoss{}, nil
	}

	row, known := s.cluster.TopicByName(topic)
	if !known || s.countLoss == nil {
		return settings.TableLoss{}, errors.New("this broker cannot read the table")
	}

	ctx, cancel := context.WithTimeout(ctx, countWithin)
	defer cancel()
	return s.countLoss(ctx, row, removal)
}
