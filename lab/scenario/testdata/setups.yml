# Ways in which teams run Patroni, each with one member. TestAdoptionOfSetUps adopts them in this order.
#
# patroni  overrides the configuration of configure_upstream in the script dba; null removes a key
# env      overrides that script's variables
# before   runs as root before Patroni starts, and after runs as root once it leads
# refusal  is what the plan must say until remedy has run as root
# warning  is what the plan must say, and check must succeed as root after the adoption
#
# $ADDRESS and $DATA are replaced. Autobase's layout needs several members; see configure_aged in dba.

- name: debian # Debian's generator and its Patroni
  env: {LAYOUT: debian, NAME: shop, SERVER: /var/run/postgresql}

- name: tutorial # the socket is in the data directory, and initdb's trust has stayed
  patroni: &tutorial
    restapi: {listen: "$ADDRESS:8008"}
    bootstrap:
      pg_hba: [host replication replicator 0.0.0.0/0 md5, host all all 0.0.0.0/0 md5]
      dcs: {postgresql: {pg_hba: null}}
    postgresql:
      listen: "$ADDRESS:5432"
      parameters: {unix_socket_directories: "."}

- name: dependents # units that need Patroni's, and a search configuration of one database
  after: |
    dba sql "CREATE DATABASE chat"
    dba sql "CREATE SCHEMA chat; CREATE TEXT SEARCH CONFIGURATION chat.words (COPY = english)" chat
    dba sql "ALTER SYSTEM SET default_text_search_config = 'chat.words'" chat
    dba sql "SELECT pg_reload_conf()"
    for unit in pool:Requires=patroni exporter:PartOf=patroni webapp:BindsTo=pool; do
      printf '[Unit]\n%s.service\n[Service]\nExecStart=sleep infinity\n' "${unit#*:}" \
        >"/etc/systemd/system/${unit%:*}.service"
    done
    systemctl daemon-reload
    systemctl start pool exporter webapp
  warning: systemd stops exporter.service, pool.service, webapp.service
  check: |
    for unit in pool exporter webapp; do systemctl is-active "$unit"; done
    test "$(dba sql "SHOW default_text_search_config" chat)" = chat.words
    systemctl stop pool exporter webapp

- name: sample # the paths are relative, as in the file that comes with Patroni
  patroni:
    postgresql:
      data_dir: ../pgctl/postgresql/15/sample
      parameters:
        unix_socket_directories: ".."
        archive_mode: "on"
        archive_command: mkdir -p ../wal_archive && test ! -f ../wal_archive/%f && cp %p ../wal_archive/%f

- name: percona # the archive is in a home directory, and pg_hba.conf admits all of IPv6
  before: install -d -o postgres /home/archived
  patroni:
    bootstrap:
      dcs:
        postgresql:
          pg_hba: [host replication replicator all md5, host all all 0.0.0.0/0 md5, "host all all ::0/0 md5"]
    postgresql:
      listen: 0.0.0.0:5432
      parameters: {archive_mode: "on", archive_command: cp -f %p /home/archived/%f}

- name: pigsty
  env: {MAJOR: "18"}
  before: |
    install -d -o postgres /var/lib/pgctl/postgresql/pigsty /var/lib/pgctl/postgresql/pigsty/log
    ln -s /var/lib/pgctl/postgresql/pigsty /pg
  patroni:
    restapi: {allowlist: [127.0.0.1, $ADDRESS]}
    tags: {clonefrom: true, version: "18", spec: 2C.4G}
    postgresql:
      data_dir: /pg/data
      listen: 0.0.0.0:5432
      callbacks: {on_role_change: /bin/true}
      parameters:
        wal_level: logical
        shared_preload_libraries: pg_stat_statements, auto_explain
        auto_explain.log_min_duration: 1s
        logging_collector: "on"
        log_destination: csvlog
        log_directory: /pg/log
        log_filename: postgresql-%a.log
        ssl: "on"
        ssl_cert_file: /etc/tls/db.crt
        ssl_key_file: /etc/tls/db.key

- name: tpa # names stand for addresses, and Barman has a slot that Patroni ignores
  before: echo "$ADDRESS db.example" >>/etc/hosts
  after: dba sql "SELECT pg_create_physical_replication_slot('barman', true)"
  patroni:
    restapi: {listen: "db.example:8008", connect_address: "db.example:8008"}
    bootstrap: {dcs: {ignore_slots: [{name: barman, type: physical}]}}
    postgresql: {listen: "localhost,db.example:5432", connect_address: "db.example:5432"}

- name: certificates # the REST API wants one from its clients, and segments have 64 MB
  patroni:
    restapi: {certfile: /etc/tls/db.crt, keyfile: /etc/tls/db.key, cafile: /etc/tls/db.crt, verify_client: required}
    ctl: {certfile: /etc/tls/db.crt, keyfile: /etc/tls/db.key, insecure: true}
    bootstrap: {initdb: [{encoding: UTF8}, {wal-segsize: "64"}]}

- name: custom # the base of the configuration is a file of the team, and ALTER SYSTEM has been used
  before: printf '%s\n' "work_mem = 12MB" "statement_timeout = 1h" "log_min_duration_statement = 250" >/etc/custom.conf
  after: dba sql "ALTER SYSTEM SET random_page_cost = 1.1" && dba sql "SELECT pg_reload_conf()"
  patroni:
    postgresql: {custom_conf: /etc/custom.conf}

- name: superuser # there is no role postgres
  env: {SUPERUSER: admin}

- name: logical # a permanent logical slot, and pgBackRest
  after: dba pgbackrest stanza-create && dba pgbackrest check
  patroni:
    bootstrap: {dcs: {slots: {changes: {type: logical, database: postgres, plugin: pgoutput}}}}
    postgresql:
      parameters: {wal_level: logical, archive_mode: "on", archive_command: pgbackrest --stanza=logical archive-push %p}

- name: mount # the tutorial again, with the data on a disk of its own
  env: {DATA: /data/patroni}
  before: |
    mkdir /var/lib/pgctl/disk /data && mount --bind /var/lib/pgctl/disk /data
    install -d -o postgres -m 700 $DATA
  patroni: *tutorial
  refusal: no storage pool
  remedy: |
    mkdir /data/pgctl
    printf '\n[pools]\ndata = "/data/pgctl"\n' >>/etc/pgctl/pgctl.toml
    systemctl restart pgctl

- name: spilo # the data is in a home directory on the disk of the pool, and some users log in through PAM
  env: {DATA: /home/postgres/pgdata/pgroot/data}
  before: |
    mkdir -p /srv/pgctl && install -d -o postgres /home/postgres/pgdata/pgroot
    grep -q '^.pools.' /etc/pgctl/pgctl.toml || echo '[pools]' >>/etc/pgctl/pgctl.toml
    echo 'root = "/srv/pgctl"' >>/etc/pgctl/pgctl.toml
    systemctl restart pgctl
    cd /var/cache/pgctl-test/cron && cp -r --no-clobber usr /
  after: dba sql "CREATE ROLE humans; CREATE EXTENSION pg_cron; SELECT cron.schedule('* * * * *', 'SELECT 1')"
  patroni:
    bootstrap:
      dcs:
        postgresql:
          pg_hba:
            - local all all trust
            - hostssl all +humans all pam
            - host all all 127.0.0.1/32 md5
            - hostssl replication replicator all md5
            - hostnossl all all all reject
            - hostssl all all all md5
    postgresql:
      listen: "*:5432"
      parameters:
        shared_preload_libraries: pg_stat_statements,pg_cron
        ssl: "on"
        ssl_cert_file: /etc/tls/db.crt
        ssl_key_file: /etc/tls/db.key
  refusal: cannot use /home/postgres
  remedy: |
    mkdir -p /etc/systemd/system/pgctl.service.d
    printf '[Service]\nProtectHome=no\n' >/etc/systemd/system/pgctl.service.d/home.conf
    systemctl daemon-reload && systemctl restart pgctl
