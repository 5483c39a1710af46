package observe

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"runtime/pprof"
	"time"

	"thermocline/cmd/console/survey"
	"thermocline/wal/sleep"
)

// profileFor is how long the processor is profiled for a bundle.
const profileFor = 2 * time.Second

// recorder is a log handler that keeps its last lines.
type recorder interface{ Recent() []byte }

// Files are this broker's part of a support bundle. For one that cannot be made, NAME.error says why.
// The profiles have stacks and counts, and nothing of the memory's content.
func Files(ctx context.Context, b *Broker, log *slog.Logger) (files []survey.File) {
	add := func(name string, write func(io.Writer) error) {
		var content bytes.Buffer
		if err := write(&content); err != nil {
			name, content = name+".error", *bytes.NewBufferString(err.Error() + "\n")
		}
		files = append(files, survey.File{Name: name, Base64: base64.StdEncoding.EncodeToString(content.Bytes())})
	}

	add("status.json", func(w io.Writer) error {
		encoder := json.NewEncoder(w)
		encoder.SetIndent("", "  ")
		return encoder.Encode(b.Status())
	})
	add("settings.yaml", b.Config.Show)
	add("broker.log", func(w io.Writer) error { return writeLog(w, log) })

	// Level 2 would print the arguments of calls.
	add("goroutines.txt", func(w io.Writer) error { return pprof.Lookup("goroutine").WriteTo(w, 1) })
	add("heap.pprof", pprof.WriteHeapProfile)
	add("cpu.pprof", func(w io.Writer) error { return profileCPU(ctx, w) })
	return files
}

func writeLog(w io.Writer, log *slog.Logger) error {
	r, ok := log.Handler().(recorder)
	if !ok {
		return errors.New("this process does not keep its log: only `thermocline broker` does")
	}
	_, err := w.Write(r.Recent())
	return err
}

func profileCPU(ctx context.Context, w io.Writer) error {
	if err := pprof.StartCPUProfile(w); err != nil {
		return err
	}
	defer pprof.StopCPUProfile()

	sleep.For(ctx, profileFor)
	return ctx.Err()
}
