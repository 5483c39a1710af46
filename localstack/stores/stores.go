// Package stores runs the servers of real object stores for tests: MinIO, SeaweedFS and Ceph. Its own tests
// (make stores) try the store's contract and a cluster's whole life on them, over both S3 adapters.
package stores

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"thermocline/localstack/ports"
	"thermocline/localstack/processes"
)

// program is an executable that conda-forge has.
type program struct {
	pkg, name string
	// versionArg makes it print signature. Midnight Commander is called mc too.
	versionArg, signature string
}

var (
	minioServer = program{pkg: "minio-server", name: "minio", versionArg: "--version", signature: "minio version"}
	minioClient = program{pkg: "minio-client", name: "mc", versionArg: "--version", signature: "mc version"}
	seaweedFS   = program{pkg: "seaweedfs", name: "weed", versionArg: "version", signature: "version"}
)

// Find returns the server that a name stands for: minio or seaweedfs, either with a version as in
// minio@2024.02.06. One without a version is taken from the PATH if it is there. The name ceph
// stands for the programs on the PATH.
func Find(ctx context.Context, name string) (processes.StoreServer, error) {
	kind, version, _ := strings.Cut(name, "@")
	switch kind {
	case "minio":
		path, err := minioServer.find(ctx, version)
		return minIO(path), err
	case "seaweedfs":
		path, err := seaweedFS.find(ctx, version)
		return weed(path), err
	case "ceph":
		return findCeph()
	}
	return nil, fmt.Errorf("expected the store ceph, minio, seaweedfs or one of the last two with a version, as in minio@2024.02.06; found %q", name)
}

// find returns the program's path.
func (p program) find(ctx context.Context, version string) (string, error) {
	path, err := exec.LookPath(p.name)
	if err == nil && version == "" && p.isAt(ctx, path) {
		return path, nil
	}
	return p.install(ctx, version)
}

// isAt tells whether an executable is this program, and not another of the same name.
func (p program) isAt(ctx context.Context, path string) bool {
	said, err := exec.CommandContext(ctx, path, p.versionArg).Output()
	return err == nil && strings.Contains(string(said), p.signature)
}

// install has micromamba fetch the program into the user's cache directory, unless it is there.
func (p program) install(ctx context.Context, version string) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}

	spec := strings.TrimSuffix(p.pkg+"="+version, "=")
	dir := filepath.Join(cache, "thermocline-stores", strings.ReplaceAll(spec, "=", "-"))
	path := filepath.Join(dir, "bin", p.name)
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}

	said, err := exec.CommandContext(ctx, "micromamba", "create", "--yes", "--quiet", "--prefix", dir, "--channel", "conda-forge", spec).CombinedOutput()
	if errors.Is(err, exec.ErrNotFound) {
		return "", fmt.Errorf("%s is missing: install micromamba, which fetches it from conda-forge, or put %s on the PATH and name the store without a version", spec, p.name)
	}
	if err != nil {
		return "", fmt.Errorf("installing %s with micromamba: %w\n%s", spec, err, said)
	}
	return path, nil
}

// minIO is the path of MinIO's server.
type minIO string

// Command implements processes.StoreServer.
func (m minIO) Command(dir, addr, accessKey, secretKey string) (commandLine, env []string, err error) {
	commandLine = []string{string(m), "server", "--quiet", "--address", addr, "--certs-dir", dir + "-certs", dir}
	env = []string{"MINIO_ROOT_USER=" + accessKey, "MINIO_ROOT_PASSWORD=" + secretKey, "MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_CI_CD=on"}
	return commandLine, env, nil
}

// weed is the path of SeaweedFS's server.
type weed string

// Command implements processes.StoreServer.
func (w weed) Command(dir, addr, accessKey, secretKey string) (commandLine, env []string, err error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, nil, err
	}

	// The parts of the server talk to each other on ports of their own, whose defaults may be taken.
	inner := []string{"master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc", "s3.port.grpc"}
	first, err := ports.Take(len(inner))
	if err != nil {
		return nil, nil, err
	}

	commandLine = []string{
		string(w), "server", "-dir=" + dir, "-ip=" + host, "-ip.bind=" + host, "-s3", "-s3.port=" + port, "-s3.port.iceberg=0",
		"-master.telemetry=false", "-master.volumeSizeLimitMB=256", "-volume.max=200", "-volume.preStopSeconds=0",
	}
	for i, name := range inner {
		commandLine = append(commandLine, "-"+name+"="+strconv.Itoa(first+i))
	}

	env = []string{"AWS_ACCESS_KEY_ID=" + accessKey, "AWS_SECRET_ACCESS_KEY=" + secretKey}
	return commandLine, env, os.MkdirAll(dir, 0o755)
}
