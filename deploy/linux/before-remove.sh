#!/bin/sh
# Data, settings and the user stay, also at a purge: they may be a record's last copy.
set -e

case "$1" in
remove | 0) # as dpkg and rpm say that this is no upgrade
    if [ -d /run/systemd/system ]; then
        systemctl disable --now thermocline.service thermocline-copy.service >/dev/null || true
    fi
    ;;
esac
