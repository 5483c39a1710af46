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
	"net/http"
	"os"
	"path"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"thermocline/cmd/cli"
	"thermocline/cmd/console"
	"thermocline/cmd/console/survey"
)

const (
	// readyWithin and readyBytesMax bound a response of /readyz.
	readyWithin   = 5 * time.Second
	readyBytesMax = 1 << 20

	notReadyFile = "not-ready.txt"
)

// bundled is what the command prints.
type bundled struct {
	File string `json:"file"`
	// Missing says which brokers have given no files, and why.
	Missing survey.List[string] `json:"missing"`
}

// writeBundle gathers the files of all brokers into a new archive, and says who is not in it.
func (v *visit) writeBundle(cmd *cobra.Command, hosts []string) error {
	said := bundled{File: v.bundleFile}
	if said.File == "" {
		said.File = "thermocline-" + time.Now().UTC().Format("20060102-150405") + ".zip"
	}

	// A broker that is starting knows no users yet, so it gives nobody its files. It does say what it waits for.
	notReady := v.askReadiness(cmd.Context(), hosts)
	bundle, err := console.FetchBundle(cmd.Context(), hosts, &v.security)
	switch {
	case console.Unavailable(err) && notReady != "":
		said.Missing = append(said.Missing, fmt.Sprintf("All brokers are missing: %v. The archive has only %s. Add their logs by hand.", err, notReadyFile))
	case err != nil:
		return err
	}

	archive, missing, err := pack(bundle, notReady)
	if err != nil {
		return err
	}
	said.Missing = append(said.Missing, missing...)

	if err := writeNew(said.File, archive); err != nil {
		return err
	}
	return v.output.Print(cmd, said, said.print)
}

func (b bundled) print(w io.Writer) error {
	wrote := fmt.Sprintf("Wrote %s. It has no secrets and no records, but the names of hosts, users, topics and groups.", b.File)
	_, err := fmt.Fprintln(w, strings.Join(append([]string{wrote}, b.Missing...), "\n"))
	return err
}

func writeNew(name string, content []byte) error {
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("%w: name a new file with --bundle-file", err)
	}

	_, err = file.Write(content)
	if err := errors.Join(err, file.Close()); err != nil {
		return errors.Join(err, os.Remove(name))
	}
	return nil
}

// askReadiness has the words of each host that says that it is not ready.
func (v *visit) askReadiness(ctx context.Context, hosts []string) (words string) {
	for _, host := range hosts {
		if why := v.whyNotReady(ctx, host); why != "" {
			words += fmt.Sprintf("%s: %s\n", host, why)
		}
	}
	return words
}

// whyNotReady is empty also for a host that cannot be asked. The request for the bundle says why.
func (v *visit) whyNotReady(ctx context.Context, host string) string {
	secure, err := v.security.TLS()
	if err != nil {
		return ""
	}

	ctx, cancel := context.WithTimeout(ctx, readyWithin)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, cli.BaseURL(host, secure != nil)+"/readyz", nil)
	if err != nil {
		return ""
	}
	resp, err := v.sender(secure)(req)
	if err != nil {
		return ""
	}
	defer func() { _ = resp.Body.Close() }()

	if resp.StatusCode != http.StatusServiceUnavailable {
		return ""
	}
	why, _ := io.ReadAll(io.LimitReader(resp.Body, readyBytesMax)) // a part is better than nothing
	return strings.TrimSpace(string(why))
}

// pack makes a ZIP archive with a folder for each broker. missing has a line for each that gave no files.
func pack(bundle *survey.Bundle, notReady string) (archive []byte, missing []string, err error) {
	var packed bytes.Buffer
	z := zip.NewWriter(&packed)
	add := func(name string, content []byte) error {
		w, err := z.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Deflate, Modified: time.Now()})
		if err == nil {
			_, err = w.Write(content)
		}
		return err
	}

	var failures []error
	if bundle.Cluster != nil {
		status, err := json.MarshalIndent(bundle.Cluster, "", "  ")
		failures = append(failures, err, add("status.json", status))
	}
	if notReady != "" {
		failures = append(failures, add(notReadyFile, []byte(notReady)))
	}

	for _, b := range bundle.Brokers {
		folder := fmt.Sprintf("broker-%d/", b.ID)
		if b.Missing != "" {
			line := fmt.Sprintf("Broker %d is missing: %s. Add its log by hand.", b.ID, b.Missing)
			missing = append(missing, line)
			failures = append(failures, add(folder+"MISSING.txt", []byte(line+"\n")))
		}

		for _, f := range b.Files {
			content, err := base64.StdEncoding.DecodeString(f.Base64)
			failures = append(failures, err, add(folder+path.Base(f.Name), content))
		}
	}

	failures = append(failures, z.Close())
	return packed.Bytes(), missing, errors.Join(failures...)
}
