package move

import (
	"context"
	"errors"

	"thermocline/ingest/partition"
	"thermocline/metadata"
)

// receive takes the target's next step; row is zero if there is none.
func (m *Mover) receive(ctx context.Context, row metadata.Move) error {
	named := partition.Transfer{Shard: uint32(row.From), Number: row.Number}
	if _, in := m.moves.Pending(); in.Number != 0 {
		given := row.Phase == metadata.MoveGiven || row.Phase == metadata.MovePlaced
		switch {
		case in == named && row.Phase == metadata.MoveAdopted:
			return nil
		case in != named || !given && row.Phase != metadata.MoveKept:
			return m.inquire(ctx, in, row.Revision)
		}
		if _, err := m.Shard.Commit(ctx, &partition.Conclude{Transfer: in, Given: given}); err != nil {
			return err
		}
	}
	switch row.Phase {
	case metadata.MoveAsked:
		row.Term = m.Shard.State().Status().Term
		return m.tell(ctx, row, metadata.MoveReady)
	case metadata.MoveOffered:
		if err := m.adopt(ctx, named); err != nil {
			m.Logger.Warn("partitions of another shard are not taken, and stay there", "from", row.From, "error", err)
			return errors.Join(err, metadata.DeleteMove(ctx, m.Store, row))
		}
		return m.inquire(ctx, named, row.Revision)
	case metadata.MovePlaced:
		if err := m.Shard.Archive(ctx); err != nil {
			return err
		}
		return m.tell(ctx, row, metadata.MoveDone)
	case metadata.MoveKept:
		return metadata.DeleteMove(ctx, m.Store, row)
	}
	return nil
}

// adopt takes a copy of what a source has frozen, out of its snapshot.
func (m *Mover) adopt(ctx context.Context, from partition.Transfer) error {
	ctx, cancel := context.WithTimeout(ctx, frozenMax)
	defer cancel()
	source, err := m.Stored(ctx, metadata.ShardID(from.Shard))
	if err != nil {
		return err
	}
	parcel, err := partition.MovesOf(source).Parcel(partition.Transfer{Shard: uint32(m.ID), Number: from.Number})
	if err != nil {
		return err
	}
	_, err = m.Shard.Commit(ctx, &partition.Adopt{Transfer: from, Parcel: parcel})
	return err
}

// inquire asks the source for its decision about the copy that is here, in the place of the row of
// that revision. The copy is safe by then, in the shard's logs and in the bucket.
func (m *Mover) inquire(ctx context.Context, in partition.Transfer, revision int64) error {
	// This changes nothing. An Adopt whose answer was lost may be applied, and not acknowledged yet.
	if _, err := m.Shard.Commit(ctx, &partition.Conclude{}); err != nil {
		return err
	}
	if err := m.Shard.Archive(ctx); err != nil {
		return err
	}
	return m.tell(ctx, metadata.Move{From: metadata.ShardID(in.Shard), To: m.ID, Number: in.Number, Revision: revision}, metadata.MoveAdopted)
}
