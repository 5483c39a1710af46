package config

import (
	"errors"
	"fmt"
	"net/url"
	"strings"

	"thermocline/tiering/object/remote"
)

// inStoreURL are the settings that are said in a store's URL, with their names there.
var inStoreURL = map[string]string{"store.credentials.file": "credentials", "store.ssl.truststore.location": "ca", "store.sse": "sse", "store.sse.kms.key.id": "sse_key"}

// Store is the URL by which the store is opened: store.url with the other settings of the store.
func (c *Config) Store() string {
	more := url.Values{}
	for key, name := range inStoreURL {
		if v := c.Get(key); v != "" {
			more.Set(name, v)
		}
	}
	switch {
	case len(more) == 0:
		return c.StoreURL
	case strings.Contains(c.StoreURL, "?"):
		return c.StoreURL + "&" + more.Encode()
	}
	return c.StoreURL + "?" + more.Encode()
}

// StoreError names the setting that an error of opening the store is about.
func (c *Config) StoreError(err error) error {
	for key, kind := range map[string]error{"store.credentials.file": remote.ErrKeys, "store.ssl.truststore.location": remote.ErrAuthorities} {
		if errors.Is(err, kind) && c.Get(key) != "" {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	return fmt.Errorf("store.url: %w", err)
}
