#!/bin/sh
# No broker is started or restarted here: machines that upgrade by themselves may do so at
# the same time, and a cluster needs a majority.
set -e

getent group thermocline >/dev/null || groupadd --system thermocline
getent passwd thermocline >/dev/null ||
    useradd --system --gid thermocline --home-dir /var/lib/thermocline --no-create-home \
        --shell /usr/sbin/nologin --comment "Thermocline broker" thermocline
[ -d /etc/thermocline ] || install -d -m 750 -g thermocline /etc/thermocline
[ -d /var/lib/thermocline ] || install -d -m 750 -o thermocline -g thermocline /var/lib/thermocline

if [ -d /run/systemd/system ]; then
    systemctl --system daemon-reload >/dev/null || true
fi
if [ -e /etc/thermocline/broker.yaml ]; then
    echo "thermocline: a running broker keeps its version until it is restarted. Restart one at a time."
else
    echo "thermocline: to set up a cluster, run: thermocline init"
fi
