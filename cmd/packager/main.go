// Command packager makes all that Thermocline is installed from: binaries, .deb and .rpm
// packages, images, the Helm chart, bills of materials and their checksums. `make packages`
// runs it. It is a module of its own, so that its libraries stay out of the broker's.
//
// It needs Go and its module cache alone. The same sources, version of Go and time give
// the same bytes: nothing else of the machine or the moment gets in.
package main

import (
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"log"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"
)

const summary = "distributed log that speaks the Kafka protocol"

// release is one run.
type release struct {
	root, out  string
	work       string // removed at the end
	maintainer string
	time       time.Time // of every file
	version    string
	commit     string
	sums       map[string][sha256.Size]byte // of what is in out, by name
}

func main() {
	r := &release{sums: map[string][sha256.Size]byte{}}
	flag.StringVar(&r.root, "root", "../..", "the root of the sources")
	flag.StringVar(&r.out, "out", "../../dist", "where the results go")
	flag.StringVar(&r.maintainer, "maintainer", "The Thermocline authors <packages@thermocline.example>", "who answers for the packages")
	flag.StringVar(&r.commit, "commit", "", "the commit of the sources, which thermocline version tells")
	archs := flag.String("arch", runtime.GOARCH, "architectures as Go names them, comma-separated")
	seconds := flag.Int64("time", 0, "the time of every file, in seconds since 1970 (SOURCE_DATE_EPOCH)")
	flag.Parse()
	log.SetFlags(0)
	r.time = time.Unix(*seconds, 0).UTC()
	if err := r.make(strings.Split(*archs, ",")); err != nil {
		log.Fatal("packager: ", err)
	}
}

func (r *release) make(archs []string) (err error) {
	if r.time.Unix() <= 0 {
		return errors.New("the sources have no date: set SOURCE_DATE_EPOCH, or build in a git clone")
	}
	if r.work, err = os.MkdirTemp("", "thermocline-packages-"); err != nil {
		return err
	}
	defer os.RemoveAll(r.work)
	native, err := r.compile(runtime.GOARCH) // it tells its version, and writes its manual
	if err != nil {
		return err
	}
	said, err := native.run("--version")
	if err != nil {
		return err
	}
	first, _, _ := strings.Cut(string(said), "\n")
	r.version = strings.TrimPrefix(first, "thermocline version ")
	shared, err := r.sharedFiles(native)
	if err != nil {
		return err
	}
	for _, arch := range archs {
		if err := r.makeFor(arch, shared); err != nil {
			return fmt.Errorf("%s: %w", arch, err)
		}
	}
	if err := r.chart(); err != nil {
		return fmt.Errorf("chart: %w", err)
	}
	var sums []byte
	for _, name := range slices.Sorted(maps.Keys(r.sums)) {
		sums = fmt.Appendf(sums, "%x  %s\n", r.sums[name], name)
	}
	return r.publish("SHA256SUMS", plain(sums))
}

// makeFor makes what depends on the architecture.
func (r *release) makeFor(arch string, shared tree) error {
	b, err := r.compile(arch)
	if err != nil {
		return err
	}
	bill, err := r.billOfMaterials(b)
	if err != nil {
		return fmt.Errorf("bill of materials: %w", err)
	}
	notices, err := r.notices(b)
	if err != nil {
		return fmt.Errorf("licences: %w", err)
	}
	program := file{data: b.data, mode: 0o755}
	core := tree{"usr/bin/thermocline": program, "usr/share/thermocline/sbom.cdx.json": plain(bill), "usr/share/thermocline/NOTICES": plain(notices)}
	name := fmt.Sprintf("thermocline-%s-linux-%s", r.version, arch)
	return errors.Join(
		r.publish(name, program),
		r.publish(name+".cdx.json", plain(bill)),
		r.deb(arch, core.with(shared)),
		r.rpm(arch, core.with(shared)),
		r.image(name+".oci.tar", arch, core),
	)
}

func (r *release) chart() error {
	chart := tree{}
	if err := chart.copy("thermocline", r.source("deploy/helm/thermocline")); err != nil {
		return err
	}
	if !strings.Contains(string(chart["thermocline/Chart.yaml"].data), "\nversion: "+r.version+"\n") {
		return fmt.Errorf("write the binary's version, %s, into Chart.yaml and compose.yaml", r.version)
	}
	archive, err := chart.tar(r.time)
	if err != nil {
		return err
	}
	return r.publish("thermocline-"+r.version+".tgz", gzipped(archive))
}

func (r *release) source(path string) string { return filepath.Join(r.root, path) }

func (r *release) publish(name string, f file) error {
	r.sums[name] = sha256.Sum256(f.data)
	log.Printf("%7.1f MB  %s", float64(len(f.data))/1e6, name)
	return tree{name: f}.write(r.out)
}
