package certs

import (
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
)

// limitSuites makes c negotiate no cipher suite but those of ssl.cipher.suites. Go lets nobody choose
// among those of TLS 1.3, so that version stays only if all of them are named.
func (k *Keeper) limitSuites(c *tls.Config, listener string, names []string) error {
	if len(names) == 0 {
		return nil
	}

	var known, missing []string
	of13 := 0
	for _, s := range tls.CipherSuites() {
		known = append(known, s.Name)
		switch named, is13 := slices.Contains(names, s.Name), slices.Contains(s.SupportedVersions, tls.VersionTLS13); {
		case named && is13:
			of13++
		case named:
			c.CipherSuites = append(c.CipherSuites, s.ID)
		case is13:
			missing = append(missing, s.Name)
		}
	}

	speaks12 := len(c.CipherSuites) > 0 && c.MinVersion != tls.VersionTLS13
	speaks13 := len(missing) == 0 && c.MaxVersion != tls.VersionTLS12
	switch {
	case !speaks12 && !speaks13:
		return fmt.Errorf("ssl.cipher.suites and ssl.enabled.protocols leave nothing to speak: name all three suites of TLS 1.3, or one of TLS 1.2, out of %s", strings.Join(known, ", "))
	case !speaks12:
		c.MinVersion = tls.VersionTLS13
	case !speaks13 && c.MaxVersion != tls.VersionTLS12:
		c.MaxVersion = tls.VersionTLS12
		if of13 > 0 {
			k.log.Warn("TLS 1.3 is off, because ssl.cipher.suites names only some of its suites", "listener", listener, "missing", strings.Join(missing, ","))
		}
	}

	unknown := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(known, name) })
	if len(unknown) > 0 {
		k.log.Warn("ssl.cipher.suites names suites that are unknown or insecure; they are not offered", "listener", listener, "suites", strings.Join(unknown, ","))
	}
	return nil
}
