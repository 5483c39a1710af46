package main

import (
	"bytes"
	"crypto/sha256"
	"debug/buildinfo"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	cdx "github.com/CycloneDX/cyclonedx-go"
)

// binary is thermocline for one architecture.
type binary struct {
	path string
	data []byte
	info *buildinfo.BuildInfo
}

func output(cmd *exec.Cmd) ([]byte, error) {
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", filepath.Base(cmd.Path), cmd.Args[1], err)
	}
	return out, nil
}

func (r *release) compile(arch string) (b *binary, err error) {
	b = &binary{path: filepath.Join(r.work, "thermocline-"+arch)}
	cmd := exec.Command("go", "build", "-C", r.root, "-trimpath", "-buildvcs=false", "-ldflags=-s -w -X main.commit="+r.commit, "-o", b.path, "./cmd/thermocline")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS=linux", "GOARCH="+arch, "GOAMD64=v1", "GOARM64=v8.0")
	if _, err = output(cmd); err != nil {
		return nil, err
	}
	if b.data, err = os.ReadFile(b.path); err != nil {
		return nil, err
	}
	b.info, err = buildinfo.Read(bytes.NewReader(b.data))
	return b, err
}

// run runs it without an environment, which would show in the defaults of flags.
func (b *binary) run(args ...string) ([]byte, error) {
	cmd := exec.Command(b.path, args...)
	cmd.Env = []string{}
	return output(cmd)
}

// billOfMaterials lists the modules that the linker has recorded, as CycloneDX.
func (r *release) billOfMaterials(b *binary) ([]byte, error) {
	module := func(path, version string) cdx.Component {
		url := "pkg:golang/" + path + "@" + strings.ReplaceAll(version, "+", "%2B")
		return cdx.Component{Type: cdx.ComponentTypeLibrary, BOMRef: url, Name: path, Version: version, PackageURL: url}
	}
	parts := []cdx.Component{module("stdlib", strings.TrimPrefix(b.info.GoVersion, "go"))}
	for _, d := range b.info.Deps {
		c := module(d.Path, d.Version)
		c.Properties = &[]cdx.Property{{Name: "go.sum", Value: d.Sum}}
		parts = append(parts, c)
	}
	bom := cdx.NewBOM()
	bom.Components = &parts
	bom.Metadata = &cdx.Metadata{Timestamp: r.time.Format(time.RFC3339), Component: &cdx.Component{
		Type: cdx.ComponentTypeApplication, Name: "thermocline", Version: r.version,
		Licenses: &cdx.Licenses{{License: &cdx.License{ID: "Apache-2.0"}}},
		Hashes:   &[]cdx.Hash{{Algorithm: cdx.HashAlgoSHA256, Value: fmt.Sprintf("%x", sha256.Sum256(b.data))}},
	}}
	var out bytes.Buffer
	err := cdx.NewBOMEncoder(&out, cdx.BOMFileFormatJSON).SetPretty(true).EncodeVersion(bom, cdx.SpecVersion1_6)
	return out.Bytes(), err
}

var licenceFile = regexp.MustCompile(`(?i)^(licen[cs]e|copying|notice)`)

// notices gathers the licences of all that is linked in: most ask to be passed on.
func (r *release) notices(b *binary) (text []byte, err error) {
	args := []string{"list", "-C", r.root, "-m", "-f", "{{.Path}} {{.Dir}}", b.info.Main.Path}
	for _, d := range b.info.Deps {
		args = append(args, d.Path)
	}
	list, err := output(exec.Command("go", args...))
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(list)) {
		name, dir, _ := strings.Cut(strings.TrimSpace(line), " ")
		entries, err := os.ReadDir(dir)
		if err != nil {
			return nil, err
		}
		before := len(text)
		for _, e := range entries {
			if e.IsDir() || !licenceFile.MatchString(e.Name()) {
				continue
			}
			licence, err := os.ReadFile(filepath.Join(dir, e.Name()))
			if err != nil {
				return nil, err
			}
			text = fmt.Appendf(text, "==== %s: %s\n\n%s\n", name, e.Name(), licence)
		}
		if len(text) == before {
			return nil, fmt.Errorf("%s has none", name)
		}
	}
	return text, nil
}
