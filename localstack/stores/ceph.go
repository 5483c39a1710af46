package stores

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/google/uuid"

	"thermocline/localstack/ports"
)

// cephPorts is how many ports Ceph gets: the first for the monitor, and the others for the OSD to choose from.
const cephPorts = 20

// cephConfig is for the least cluster that serves S3: a monitor, an OSD that keeps objects in memory, and a gateway.
// Everything listens on loopback, so the daemons ask each other for no keys.
const cephConfig = `[global]
fsid = %[1]s
mon_host = v2:127.0.0.1:%[2]d
public_addr = 127.0.0.1
cluster_addr = 127.0.0.1
ms_bind_msgr1 = false
ms_bind_port_min = %[3]d
ms_bind_port_max = %[4]d
ms_mon_client_mode = crc
auth_cluster_required = none
auth_service_required = none
auth_client_required = none

run_dir = %[5]s
crash_dir = %[5]s
admin_socket =
log_to_file = false
mon_cluster_log_to_file = false
debug_ms = 0/0
debug_osd = 0/0
debug_rgw = 0/0
rgw_override_bucket_index_max_shards = 1

osd_pool_default_size = 1
osd_pool_default_pg_num = 4
osd_pool_default_pgp_num = 4
osd_crush_chooseleaf_type = 0

[mon]
public_addr = v2:127.0.0.1:%[2]d
mon_data = %[5]s/mon
mon_data_avail_crit = 0

[osd]
osd_data = %[5]s/osd
osd_objectstore = memstore
memstore_device_bytes = 4G

[client.gateway]
rgw_data = %[5]s/gateway
rgw_frontends = beast endpoint=%[6]s
rgw_thread_pool_size = 32
`

// cephScript ends as the gateway, which listens once its user exists. The two other daemons die with it.
const cephScript = `set -eu
cd "$1"
mkdir mon osd gateway

monmaptool --create --fsid "$2" --addv only "v2:127.0.0.1:$3" monmap
ceph-mon --id only --mkfs --monmap monmap
setpriv --pdeathsig KILL ceph-mon --id only --foreground &

ceph osd new "$2"
ceph-osd --id 0 --mkfs --osd-uuid "$2"
setpriv --pdeathsig KILL ceph-osd --id 0 --foreground &

radosgw-admin user create --uid root --display-name root --access-key "$4" --secret "$5" >/dev/null
exec radosgw --name client.gateway --foreground
`

// ceph is Ceph's object gateway (RGW). It cannot be started a second time on one directory.
type ceph struct{}

func findCeph() (ceph, error) {
	for _, name := range []string{"monmaptool", "ceph", "ceph-mon", "ceph-osd", "radosgw", "radosgw-admin", "setpriv"} {
		if _, err := exec.LookPath(name); err != nil {
			return ceph{}, fmt.Errorf("%s is missing (Debian: apt-get install --no-install-recommends radosgw ceph-mon ceph-osd)", name)
		}
	}
	return ceph{}, nil
}

// Command implements processes.StoreServer.
func (ceph) Command(dir, addr, accessKey, secretKey string) (commandLine, env []string, err error) {
	monitor, err := ports.Take(cephPorts)
	if err != nil {
		return nil, nil, err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, nil, err
	}

	id, file := uuid.NewString(), filepath.Join(dir, "ceph.conf")
	config := fmt.Appendf(nil, cephConfig, id, monitor, monitor+1, monitor+cephPorts-1, dir, addr)
	if err := os.WriteFile(file, config, 0o644); err != nil {
		return nil, nil, err
	}
	return []string{"sh", "-c", cephScript, "ceph", dir, id, fmt.Sprint(monitor), accessKey, secretKey}, []string{"CEPH_CONF=" + file}, nil
}
