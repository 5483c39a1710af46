package processes

import (
	"context"
	"errors"
)

// StoreServer is an object store's own server (see package stores).
type StoreServer interface {
	// Command returns what serves S3 at addr, with its data in dir and these root keys.
	Command(dir, addr, accessKey, secretKey string) (commandLine, env []string, err error)
}

// Credentials are the root keys of every store that this package starts.
func Credentials() (access, secret string) { return accessKey, secretKey }

// RunStore starts a server on this machine, with its log in dir, and waits until addr accepts connections.
func RunStore(ctx context.Context, s StoreServer, dir, addr string) (*Process, error) {
	return startServer(ctx, here{}, s, dir, dir+"/bucket", addr)
}

func startServer(ctx context.Context, on Machine, s StoreServer, logDir, dataDir, addr string) (*Process, error) {
	command, env, err := s.Command(dataDir, addr, accessKey, secretKey)
	if err != nil {
		return nil, err
	}

	p, err := start(on, "s3", command[0], logDir, env, command[1:]...)
	if err != nil {
		return nil, err
	}

	if err := waitTCP(ctx, p, addr); err != nil {
		return nil, errors.Join(err, p.Kill())
	}
	return p, nil
}
