# Gives Debian's Cyrus the paths, default options, services and units of RHEL's cyrus-imapd package.
mv /usr/lib/cyrus/bin /opt/debian-cyrus
mkdir -p /usr/lib/cyrus/bin /usr/libexec/cyrus-imapd /etc/pki/cyrus-imapd
cd /opt/debian-cyrus
cp imapd pop3d lmtpd timsieved idled sync_server /usr/libexec/cyrus-imapd/
cp master /usr/libexec/cyrus-imapd/cyrus-master
cp --remove-destination ctl_* cyr_* sync_client tls_prune /usr/sbin/
rm -rf /usr/sbin/cyrus /etc/sasldb2 /var/lib/cyrus /var/spool/cyrus /var/spool/sieve
usermod -G '' cyrus
install -d -m 750 -o cyrus -g mail /var/lib/imap/{,db,sieve,socket,sync} /var/spool/imap /run/cyrus/{db,lock,proc}

cat >/etc/imapd.conf <<EOF
admins: cyrus
configdirectory: /var/lib/imap
defaultpartition: default
partition-default: /var/spool/imap
hashimapspool: true
sievedir: /var/lib/imap/sieve
proc_path: /run/cyrus/proc
mboxname_lockpath: /run/cyrus/lock
$(for db in duplicate ptscache statuscache tls_sessions; do echo "${db}_db_path: /run/cyrus/db/$db.db"; done)
$(for name in lmtp idle notify; do echo "${name}socket: /run/cyrus/socket/$name"; done)
httpmodules: caldav carddav
virtdomains: off
popminpoll: 1
conversations: 1
conversations_db: twoskip
specialusealways: 1
allowplaintext: yes
sasl_pwcheck_method: saslauthd
sasl_auto_transition: no
tls_server_cert: /etc/pki/cyrus-imapd/cyrus-imapd.pem
tls_server_key: /etc/pki/cyrus-imapd/cyrus-imapd-key.pem
tls_client_ca_file: /etc/pki/cyrus-imapd/cyrus-imapd-ca.pem
EOF

# RHEL also runs httpd, which the machines lack.
cat >/etc/cyrus.conf <<EOF
START {
  recover    cmd="ctl_cyrusdb -r"
}
SERVICES {
  imap       cmd="imapd" listen="imap" prefork=5
  imaps      cmd="imapd -s" listen="imaps" prefork=1
  pop3       cmd="pop3d" listen="pop3" prefork=3
  pop3s      cmd="pop3d -s" listen="pop3s" prefork=1
  sieve      cmd="timsieved" listen="sieve" prefork=0
  lmtpunix   cmd="lmtpd" listen="/run/cyrus/socket/lmtp" prefork=1
}
EVENTS {
  checkpoint cmd="ctl_cyrusdb -c" period=30
}
DAEMON {
}
EOF

cat >/etc/systemd/system/cyrus-imapd-init.service <<EOF
[Unit]
ConditionPathExists=!/etc/pki/cyrus-imapd/cyrus-imapd.pem
[Service]
Type=oneshot
Group=mail
WorkingDirectory=/etc/pki/cyrus-imapd
ExecStart=openssl req -x509 -noenc -subj /CN=ca -keyout /dev/shm/ca.key -out cyrus-imapd-ca.pem
ExecStart=openssl req -x509 -noenc -subj /CN=%H -days 398 -CA cyrus-imapd-ca.pem -CAkey /dev/shm/ca.key \
  -addext subjectAltName=DNS:%H -addext basicConstraints=CA:FALSE -keyout cyrus-imapd-key.pem -out cyrus-imapd.pem
ExecStart=chmod 640 cyrus-imapd-key.pem
EOF

# Debian's master has its own directory compiled in, so it alone still sees the programs there.
cat >/etc/systemd/system/cyrus-imapd.service <<EOF
[Unit]
Requires=cyrus-imapd-init.service
After=cyrus-imapd-init.service
[Service]
ExecStart=/usr/libexec/cyrus-imapd/cyrus-master
BindReadOnlyPaths=/opt/debian-cyrus:/usr/lib/cyrus/bin
PrivateTmp=true
[Install]
WantedBy=multi-user.target
EOF
systemctl daemon-reload
