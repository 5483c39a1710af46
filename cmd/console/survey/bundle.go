package survey

import (
	"context"
	"time"

	"thermocline/metadata"
)

// bundleWithin leaves a busy broker time for its profiles.
const bundleWithin = 15 * time.Second

// Bundle is what somebody who looks for a fault needs of all brokers. It has no secrets and no records.
type Bundle struct {
	Cluster *Cluster         `json:"cluster"`
	Brokers List[BrokerPart] `json:"brokers"`
}

// BrokerPart is one broker's part of a bundle.
type BrokerPart struct {
	ID    metadata.BrokerID `json:"id"`
	Files List[File]        `json:"files"`
	// Missing is why it has no files.
	Missing string `json:"missing,omitempty"`
}

// File is one of a bundle.
type File struct {
	Name   string `json:"name"`
	Base64 string `json:"base64"`
}

var askFiles = newQuestion("bundle", bundleWithin, func(s *Station, ctx context.Context, _ struct{}) []File {
	if s.o.Files == nil {
		return nil
	}
	return s.o.Files(ctx)
})

// Bundle asks all brokers for their files, and says of each that gives none why.
func (s *Station) Bundle(ctx context.Context) Bundle {
	bundle := Bundle{Cluster: s.Cluster()}
	told, silent := askFiles.askAll(ctx, s, struct{}{})

	for _, b := range bundle.Cluster.Brokers {
		files, answered := told[b.ID]
		part := BrokerPart{ID: b.ID, Files: files}
		switch {
		case answered:
		case silent[b.ID] != nil:
			part.Missing = silent[b.ID].Error()
		case b.Reader:
			part.Missing = "it is a reader, which other brokers cannot ask"
		default:
			part.Missing = "it is down"
		}
		bundle.Brokers = append(bundle.Brokers, part)
	}
	return bundle
}
