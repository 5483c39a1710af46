package firstrun

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"go.yaml.in/yaml/v3"

	"thermocline/cmd/certs"
	"thermocline/cmd/checkup"
	"thermocline/cmd/config"
	"thermocline/cmd/text"
	"thermocline/ingest/restore"
	"thermocline/tiering/object"
)

// A second site shares the directory of the first. So clients trust both sites, and renewing certificates or
// changing the authority covers both. It gets no first user: the users are in the copy.

const secondSiteWaits = `They wait until thermocline promote makes them the cluster, with the first site's users.
Add the settings that you have given the first site. If clients use a bootstrap name,
put it into each certificate with: thermocline certs broker HOST+NAME --dir DIRECTORY
`

// checkFirstSite refuses a directory that is not the first site's, and to replace a broker in it.
func (p *plan) checkFirstSite() error {
	for _, host := range p.hosts {
		if _, err := os.Stat(p.brokerDir(host)); err == nil {
			return fmt.Errorf("%s exists already: name the second site's own machines with --hosts", p.brokerDir(host))
		}
	}

	if err := p.chooseOtherIDs(); err != nil {
		return err
	}

	if p.plaintext {
		if _, err := os.Stat(filepath.Join(p.dir, config.AuthorityFile)); err == nil {
			return fmt.Errorf("the first site in %s has TLS and users, and its clients expect them: leave out --plaintext", p.dir)
		}
		return nil
	}

	if _, err := certs.OpenDirectory(p.dir, certs.DefaultValidity); err != nil {
		return fmt.Errorf("--second-site: expected the first site's authority in %s: name the directory that init has written for that site, "+
			"or add --plaintext if it has no TLS: %w", p.dir, errors.Unwrap(err))
	}
	return nil
}

// idsPerSite leaves each site room to grow.
const idsPerSite = 100

// chooseOtherIDs begins at the next hundred above the brokers in the directory: 101 after 1, 2 and 3.
// librdkafka before 2.16 keeps its coordinator's address for as long as the id stays the same, so its consumers would stop after a failover.
func (p *plan) chooseOtherIDs() error {
	brokers := filepath.Dir(p.brokerDir("any"))
	entries, err := os.ReadDir(brokers)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}

	highest := 0
	for _, entry := range entries {
		var broker struct {
			ID int `yaml:"node.id"`
		}

		// A folder may have only a certificate, or a file that is kept by hand. Those count as the first site's.
		if saved, err := text.ReadFile(filepath.Join(brokers, entry.Name(), "broker.yaml")); err == nil && yaml.Unmarshal(saved, &broker) == nil {
			highest = max(highest, broker.ID)
		}
	}

	p.idsAbove = (highest/idsPerSite + 1) * idsPerSite
	return nil
}

func (p *plan) certifySecondSite() error {
	directory, err := certs.OpenDirectory(p.dir, certs.DefaultValidity)
	if err != nil {
		return err
	}

	for _, host := range p.hosts {
		if _, err := directory.AddBroker(host); err != nil {
			return err
		}
	}
	return nil
}

// checkCopy demands a copy with a checkpoint. On an empty store the brokers would not wait, but found a new cluster.
func checkCopy(ctx context.Context, s object.Store) checkup.Finding {
	const remedy = "run thermocline store copy until it has ended once, and give its --to as --store"

	found, err := restore.Look(ctx, restore.Options{Store: s})
	switch {
	case err != nil:
		return checkup.Found("store", checkup.Problem, "expected a copy of the first site's store: %v", err).Do(remedy)
	case found.Copy == nil:
		return checkup.Found("store", checkup.Problem, "%s is a cluster's own store, and no copy", s).Do(remedy)
	}
	return checkup.Found("store", checkup.OK, "it is a copy of cluster %s", found.Cluster)
}
