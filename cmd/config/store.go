package config

import (
	"errors"
	"fmt"
	"net/url"
	"strings"

	"thermocline/tiering/object/remote"
	"thermocline/tiering/object/storeurl"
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

// NextStore is the URL of the store that the cluster is to move to. It is empty if there is none, or store.url names it by now.
func (c *Config) NextStore() string {
	if next := c.Get("store.next.url"); next != c.StoreURL {
		return next
	}
	return ""
}

func (c *Config) checkNextStore() error {
	next := c.NextStore()
	if next == "" {
		return nil
	}
	if _, err := storeurl.Parse(next); err != nil {
		return err
	}

	switch {
	case next == c.Get("store.copy.url"):
		return errors.New("it is the same as store.copy.url: a move needs an empty bucket, prefix or directory")
	case c.Get("store.sse") != "" && !strings.Contains(next, "sse="):
		return errors.New("store.sse holds for store.url alone: add sse=AES256 or sse=aws:kms to this URL, so that objects are encrypted there too")
	}
	return nil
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
