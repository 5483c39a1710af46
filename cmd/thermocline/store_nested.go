package main

import (
	"cmp"
	"fmt"
	"net/url"
	"path"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"thermocline/tiering/object"
	"thermocline/tiering/object/storeurl"
)

// warnIfNested warns of the stores within each other that checkApart lets pass. Scripts of 0.3.0 may use such a pair.
func warnIfNested(cmd *cobra.Command, from, to string) {
	if liesWithin(from, to) || liesWithin(to, from) {
		cmd.PrintErrln("WARNING: one of the two stores lies within the other, so emptying or deleting the outer one deletes both. A place beside it is safer")
	}
}

// errHoldsNewStore ends a move into a place below the old store. Exit code 0 would tell a script that it may delete that.
func errHoldsNewStore(old, next object.Store, cluster string) error {
	return fmt.Errorf("the cluster has moved to %s, and all checks have passed. But DO NOT EMPTY OR DELETE the old store %s, since the new one lies within it: "+
		"only its own folder %s/ may go. Make store.next.url the store.url, and give it to the copier as --from", next, old, cluster)
}

// liesWithin tells whether one store's URL names a place below another's. It misses a server that has two names.
func liesWithin(inner, outer string) bool {
	in, out := placeOfStore(inner), placeOfStore(outer)
	return out != "" && strings.HasPrefix(in, out+"/")
}

// sameStore tells whether two URLs name one store. It misses a server that has two names.
// With other keys, a bucket's name may be that of another tenant's bucket.
func sameStore(a, b string) bool {
	place := placeOfStore(a)
	return place != "" && place == placeOfStore(b) && keysOfStore(a) == keysOfStore(b)
}

// keysOfStore tells where the keys of a store's URL come from. Each scheme has its own variables for them.
func keysOfStore(rawURL string) string {
	u, err := url.Parse(rawURL)
	if err != nil {
		return rawURL
	}
	return cmp.Or(u.Query().Get("credentials"), u.User.Username(), u.Scheme)
}

// placeOfStore is the same for a bucket's s3:// and minio:// URLs, and for a directory and a link to it. It is "" if there is no place.
func placeOfStore(rawURL string) string {
	target, err := storeurl.Parse(rawURL)
	if err != nil {
		return ""
	}

	switch {
	case target.S3 != nil:
		endpoint, _ := url.Parse(target.S3.Endpoint) // storeurl has checked it.
		return path.Join(endpoint.Host, target.S3.Bucket, target.S3.Prefix)
	case target.MinIO != nil:
		return path.Join(target.MinIO.Host, target.MinIO.Bucket, target.MinIO.Prefix)
	case target.File != "":
		dir, _ := filepath.EvalSymlinks(target.File) // One that is not there has nothing within it.
		return dir
	}
	return ""
}
