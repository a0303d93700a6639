#!/bin/sh
# systemd 252 (252.39-1~deb12u2) writes the ExecStart of a transient unit with \; and \$, and keeps the backslashes when
# a daemon-reload reads that file. A unit that starts after the reload runs another command. Run as root on a test host.
#
# Output seen:
#   argv[]=/usr/bin/sh -c sleep 5; echo $$?
#   argv[]=/usr/bin/sh -c sleep 5\; echo \$\$?
set -eu
show() { systemctl show --property=ExecStart finding-reload | grep -o 'argv.*?'; }

systemd-run --quiet --unit=finding-reload sh -c 'sleep 5; echo $$?'
show
systemctl daemon-reload
show
