package datadir

import (
	"fmt"
	"os"
	"path/filepath"
)

// Description is what a data directory says of itself to somebody who only looks.
type Description struct {
	Directory
	Node int32
	// Unfit is why the log is not this replica's, whatever its files hold; or nil.
	Unfit error
	// Aside is where a log lies that was put aside, or empty.
	Aside string
}

// Look describes a data directory and changes nothing. One that is no broker's yet is
// fs.ErrNotExist.
func Look(dir string) (d Description, err error) {
	replica, id, err := readIdentity(dir)
	if err != nil {
		return d, err
	}
	d.Directory, d.Node = Directory{Replica: replica, Cluster: id.ClusterID}, id.NodeID
	log := filepath.Join(dir, LogDir)
	for _, aside := range []string{filepath.Join(dir, damagedDir), filepath.Join(log, damagedDir)} {
		if _, err := os.Stat(aside); err == nil {
			d.Aside = aside
		}
	}
	switch owner, err := logOwner(dir); {
	case err != nil:
		return d, err
	case owner == 0 && id.Log:
		d.Unfit = fmt.Errorf("the log that was in %s is gone, or its volume is not mounted", log)
	case owner != 0 && owner != replica:
		d.Unfit = fmt.Errorf("%s is the log of replica %s, not of %s", log, owner, replica)
	default:
		d.Unfit, err = marked(dir)
		return d, err
	}
	return d, nil
}
