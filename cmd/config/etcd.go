package config

import (
	"errors"
	"fmt"
	"strings"
)

// checkEtcdAccess finds what is wrong with the user and the prefix in an etcd of the operator's.
func (c *Config) checkEtcdAccess() error {
	defaults := Defaults()
	usual := defaults.Get("etcd.prefix")
	prefix, user := strings.TrimSuffix(c.Get("etcd.prefix"), "/")+"/", c.Get("etcd.username")
	switch {
	case (user == "") != (c.Get("etcd.password.file") == ""):
		return errors.New("etcd.username and etcd.password.file go together: set both")
	case len(c.EtcdEndpoints) == 0 && (user != "" || prefix != usual):
		return errors.New("etcd.prefix and etcd.username are for an etcd of your own: set etcd.endpoints, or leave them out")
	case prefix != usual && (strings.HasPrefix(prefix, usual) || strings.HasPrefix(usual, prefix)):
		return fmt.Errorf("etcd.prefix: %q overlaps %s, where a cluster without this setting has its keys: write /thermocline-NAME/", c.Get("etcd.prefix"), usual)
	}
	return nil
}
