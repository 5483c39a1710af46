package doctor

import (
	"archive/zip"
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"time"

	"thermocline/cmd/console"
	"thermocline/cmd/console/survey"
)

// writeBundle gathers the files of all brokers into a new archive, and says who is not in it.
func (v *visit) writeBundle(ctx context.Context, out io.Writer, hosts []string) error {
	bundle, err := console.FetchBundle(ctx, hosts, &v.security)
	if err != nil {
		return err
	}
	archive, missing, err := pack(bundle)
	if err != nil {
		return err
	}

	name := "thermocline-" + time.Now().UTC().Format("20060102-150405") + ".zip"
	if v.bundleFile != "" {
		name = v.bundleFile
	}
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("%w: name a new file with --bundle-file", err)
	}
	_, err = file.Write(archive)
	if err := errors.Join(err, file.Close()); err != nil {
		return errors.Join(err, os.Remove(name))
	}

	_, err = fmt.Fprintf(out, "Wrote %s. It has no secrets and no records, but the names of hosts, users, topics and groups.\n%s", name, missing)
	return err
}

// pack makes a ZIP archive with a folder for each broker. missing has a line for each that gave no files.
func pack(bundle *survey.Bundle) (archive []byte, missing string, err error) {
	var packed bytes.Buffer
	z := zip.NewWriter(&packed)
	add := func(name string, content []byte) error {
		w, err := z.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Deflate, Modified: time.Now()})
		if err == nil {
			_, err = w.Write(content)
		}
		return err
	}

	status, err := json.MarshalIndent(bundle.Cluster, "", "  ")
	failures := []error{err, add("status.json", status)}
	for _, b := range bundle.Brokers {
		folder := fmt.Sprintf("broker-%d/", b.ID)
		if b.Missing != "" {
			line := fmt.Sprintf("Broker %d is missing: %s. Add its log by hand.\n", b.ID, b.Missing)
			missing += line
			failures = append(failures, add(folder+"MISSING.txt", []byte(line)))
		}

		for _, f := range b.Files {
			content, err := base64.StdEncoding.DecodeString(f.Base64)
			failures = append(failures, err, add(folder+path.Base(f.Name), content))
		}
	}

	failures = append(failures, z.Close())
	return packed.Bytes(), missing, errors.Join(failures...)
}
