package config

import (
	"maps"
	"strings"
	"testing"
)

func TestEtcdAccess(t *testing.T) {
	for _, c := range []struct {
		set  map[string]string
		says string
	}{
		{map[string]string{"etcd.prefix": "/thermocline-b", "etcd.username": "b", "etcd.password.file": "f"}, ""},
		{map[string]string{"etcd.prefix": "/thermocline"}, ""},
		{map[string]string{"etcd.prefix": "/thermocline/b/"}, "overlaps"},
		{map[string]string{"etcd.prefix": "/"}, "overlaps"},
		{map[string]string{"etcd.username": "b"}, "set both"},
		{map[string]string{"etcd.prefix": "/b/", "etcd.endpoints": "", "etcd.initial.cluster": "1=http://127.0.0.1:2380"}, "etcd of your own"},
	} {
		set := map[string]string{"node.id": "1", "store.url": "file:///bucket", "etcd.endpoints": "http://127.0.0.1:2379"}
		maps.Copy(set, c.set)
		_, err := Load("", func(string) (string, bool) { return "", false }, set)
		if (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%v: expected %q, found %v", c.set, c.says, err)
		}
	}
}
