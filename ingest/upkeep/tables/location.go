package tables

import (
	"context"
	"strings"

	"thermocline/metadata"
	"thermocline/tiering/iceberg"
)

// rootURL is Bucket.URL or its default. Engines reach a store that is not S3 through the broker alone, so any bucket will do.
func rootURL(b Bucket) string {
	if b.URL != "" {
		return b.URL
	}

	name, _, _ := strings.Cut(b.Store.String(), " at ")
	if rest, ok := strings.CutPrefix(name, "minio://"); ok {
		_, rest, _ = strings.Cut(rest, "/")
		return "s3://" + rest
	}
	if strings.HasPrefix(name, "s3://") {
		return name
	}
	return "s3://thermocline"
}

// Location is how the paths in a topic's table begin, once they name this bucket.
func Location(b Bucket, t *metadata.Topic) string {
	return rootURL(b) + "/" + strings.TrimSuffix(b.Prefix(t), "/")
}

// relocate commits the same files under the table's present location. Every path in a manifest is absolute,
// so an engine that reads the bucket would else look for them in the store that the cluster has left.
func relocate(ctx context.Context, c *change) error {
	for at := len(c.list) - 1; at >= 0; at-- {
		files, err := c.files(ctx, c.prefix, c.list[at])
		if err == nil {
			err = c.setFiles(ctx, at, files, nil)
		}
		if err != nil {
			return err
		}
	}
	return c.commit(ctx, iceberg.Replace)
}
