package main

import (
	"bytes"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// imageUser runs the broker in a container. The Helm chart has the same number.
const imageUser = 10001

// surroundings are all that the binary needs of a system: there is no base image.
func surroundings() tree {
	var authorities []byte // Mozilla's, for a store with a public certificate
	for root := range bundle.Roots() {
		if root.Constraint == nil { // a file cannot say under which condition one is trusted
			authorities = append(authorities, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	return tree{
		"etc/ssl/certs/ca-certificates.crt": plain(authorities),
		"etc/passwd":                        plain(fmt.Appendf(nil, "thermocline:x:%d:%[1]d::/var/lib/thermocline:/nonexistent\n", imageUser)),
		"etc/group":                         plain(fmt.Appendf(nil, "thermocline:x:%d:\n", imageUser)),
		"tmp/":                              {mode: 0o1777},
		"var/lib/thermocline/":              {mode: 0o750, owner: imageUser},
	}
}

func (r *release) assemble(arch string, t tree) (v1.Image, error) {
	archive, err := t.directories().with(t).tar(r.time)
	if err != nil {
		return nil, err
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(archive)), nil },
		tarball.WithMediaType(types.OCILayer), tarball.WithCompressedCaching)
	if err != nil {
		return nil, err
	}
	created := v1.Time{Time: r.time}
	img, err := mutate.ConfigFile(mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON), &v1.ConfigFile{
		Architecture: arch, OS: "linux", Created: created, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{
			Entrypoint: []string{"/usr/bin/thermocline"}, Cmd: []string{"broker"},
			User: fmt.Sprintf("%d:%[1]d", imageUser), WorkingDir: "/var/lib/thermocline", Env: []string{"PATH=/usr/bin"},
			Volumes:      map[string]struct{}{"/var/lib/thermocline": {}},
			ExposedPorts: map[string]struct{}{"9092/tcp": {}, "9644/tcp": {}},
			Labels: map[string]string{
				"org.opencontainers.image.title": "thermocline", "org.opencontainers.image.description": summary,
				"org.opencontainers.image.version": r.version, "org.opencontainers.image.licenses": "Apache-2.0",
			},
		},
	})
	if err != nil {
		return nil, err
	}
	return mutate.Append(img, mutate.Addendum{Layer: layer, History: v1.History{Created: created, CreatedBy: "make packages"}})
}

// image writes an OCI layout as one archive, with the manifest.json that `docker load` reads.
func (r *release) image(name, arch string, core tree) error {
	img, err := r.assemble(arch, core.with(surroundings()))
	if err != nil {
		return err
	}
	manifest, err := img.Manifest()
	if err != nil {
		return err
	}
	dir, err := layout.Write(filepath.Join(r.work, name), empty.Index)
	if err != nil {
		return err
	}
	tag := "localhost/thermocline:" + r.version // a name that no public registry can have
	names := layout.WithAnnotations(map[string]string{"org.opencontainers.image.ref.name": r.version, "io.containerd.image.name": tag})
	forDocker, err := json.Marshal(tarball.Manifest{{
		Config: "blobs/sha256/" + manifest.Config.Digest.Hex, RepoTags: []string{tag}, Layers: []string{"blobs/sha256/" + manifest.Layers[0].Digest.Hex},
	}})
	t := tree{"manifest.json": plain(forDocker)}
	if err := errors.Join(err, dir.AppendImage(img, names, layout.WithPlatform(v1.Platform{OS: "linux", Architecture: arch})), t.copy(".", string(dir))); err != nil {
		return err
	}
	archive, err := t.directories().with(t).tar(r.time)
	if err != nil {
		return err
	}
	return r.publish(name, plain(archive))
}
