package main

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"thermocline/cmd/cli"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

func inspectSegment() *cobra.Command {
	var b bucket
	cmd := &cobra.Command{
		Use:   "segment KEY|FILE",
		Short: "Read a segment, run or fence object whole: a file, or a key with --store",
		Long: `Read a segment, directory run or fence object from its first byte to its last,
and verify every checksum in it, those of the record batches included.`,
		Example: `  thermocline inspect segment ./copy.seg
  thermocline inspect segment segments/0/0000…-0000…-….seg --store minio://127.0.0.1:9000/bucket/prefix`,
		Args: cli.NameOf("file", "SEGMENT-FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			var r segmentReport
			r.Damage = findings{}
			err := r.read(cmd, &b, args[0])
			if err != nil && !damaged(err) {
				return err
			}
			if err != nil {
				r.Damage.addError(args[0], err)
			}
			return report(cmd, r, r.Damage, r.table)
		},
	}
	b.addFlags(cmd)
	return cmd
}

// damaged tells damage from what keeps inspect from looking.
func damaged(err error) bool {
	return errors.Is(err, format.ErrCorrupt) || errors.Is(err, object.ErrCorrupt) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

type segmentReport struct {
	Object string `json:"object"`
	*format.Description
	Damage findings `json:"damage"`
}

func (r *segmentReport) read(cmd *cobra.Command, b *bucket, arg string) error {
	r.Object = arg
	f, err := b.fetch(cmd.Context(), arg)
	if err != nil {
		return err
	}
	defer f.Close()
	r.Object = f.name
	d, err := format.Describe(f, f.withoutTrailer())
	if err != nil {
		return err
	}
	r.Description = d
	return nil
}

func (r *segmentReport) table(out io.Writer) error {
	cli.Field(out, "object", r.Object)
	if r.Description == nil {
		return nil
	}
	cli.Field(out, "kind", strings.TrimSuffix(r.Kind, "s"))
	cli.Field(out, "bytes", r.Size)
	cli.Field(out, "crc32c", r.CRC32C)
	switch {
	case r.Segment != nil:
		return segmentTable(out, r.Segment)
	case r.Run != nil:
		return runTable(out, r.Run)
	case r.Fence != nil:
		cli.Field(out, "cluster", r.Fence.Cluster)
		cli.Field(out, "shard", r.Fence.Shard)
		cli.Field(out, "blocks", r.Fence.Blocks)
		cli.Field(out, "fences", r.Fence.Fences)
		cli.Field(out, "runs", r.Fence.Runs)
	}
	return nil
}

func segmentTable(out io.Writer, s *format.SegmentDescription) error {
	cli.Field(out, "cluster", s.Cluster)
	cli.Field(out, "shard", s.Shard)
	cli.Field(out, "term", s.Term)
	cli.Field(out, "indexes", fmt.Sprintf("%d-%d", s.FirstIndex, s.LastIndex))
	cli.Field(out, "data bytes", s.DataBytes)
	cli.Field(out, "footer bytes", s.FooterBytes)
	cli.Field(out, "batches", s.Batches)
	cli.Field(out, "records", s.Records)
	cli.Field(out, "extents", s.Extents)
	cli.Field(out, "newest", timeText(s.MaxTimestamp))
	fmt.Fprintln(out)
	t := cli.Table(out, "PARTITION", "REF", "OFFSETS", "BATCHES", "RECORDS", "POSITION", "BYTES", "NEWEST", "EPOCHS", "PRODUCERS", "ABORTED", "OPEN")
	for _, p := range s.Partitions {
		fmt.Fprintf(t, "%s/%d\t%d\t%d-%d\t%d\t%d\t%d\t%d\t%s\t%s\t%d\t%d\t%d\n", p.Topic, p.Partition, p.Ref, p.FirstOffset, p.LastOffset,
			p.Batches, p.Records, p.Position, p.Bytes, timeText(p.MaxTimestamp), epochsText(p.Epochs), len(p.Producers), p.Aborted, p.Open)
	}
	return t.Flush()
}

func epochsText(list []format.EpochStart) string {
	parts := make([]string, len(list))
	for i, e := range list {
		parts[i] = fmt.Sprintf("%d@%d", e.Epoch, e.FirstOffset)
	}
	return strings.Join(parts, ",")
}

func runTable(out io.Writer, r *format.RunDescription) error {
	cli.Field(out, "cluster", r.Cluster)
	cli.Field(out, "shard", r.Shard)
	cli.Field(out, "run", r.ID)
	cli.Field(out, "level", r.Level)
	cli.Field(out, "pages", r.Pages)
	cli.Field(out, "entries", r.Entries)
	fmt.Fprintln(out)
	if len(r.Runs) == 0 {
		return segmentRows(out, r.Segments, false, false)
	}
	t := cli.Table(out, "RUN", "LEVEL", "SEGMENTS", "PAGES", "BYTES", "CRC32C", "KEY")
	for _, b := range r.Runs { // an inner run stands above others
		fmt.Fprintf(t, "%d\t%d\t%d-%d\t%d\t%d\t%08x\t%s\n", b.ID, b.Level, b.First, b.Last, b.Pages, b.Size, b.CRC32C, b.Key)
	}
	return t.Flush()
}

// segmentRows prints rows of segments, as manifests and runs have them.
//
// noID and noCRC: the rows do not know their numbers or checksums.
func segmentRows(out io.Writer, rows []format.SegmentRow, noID, noCRC bool) error {
	t := cli.Table(out, "SEGMENT", "INDEXES", "BYTES", "BATCHES", "RECORDS", "NEWEST", "CRC32C", "KEY")
	for _, s := range rows {
		id, crc := fmt.Sprint(s.ID), fmt.Sprintf("%08x", s.CRC32C)
		if noID {
			id = "-"
		}
		if noCRC {
			crc = "-"
		}
		fmt.Fprintf(t, "%s\t%d-%d\t%d\t%d\t%d\t%s\t%s\t%s\n", id, s.FirstIndex, s.LastIndex, s.Size, s.Batches, s.Records, timeText(s.MaxTimestamp), crc, s.Key)
	}
	return t.Flush()
}
