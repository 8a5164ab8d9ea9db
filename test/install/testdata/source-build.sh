# Turns Debian's Cyrus into a standalone server that was built from source, with ptloader and without /run/cyrus.
prefix=/usr/local/cyrus
mkdir -p $prefix/sbin
mv /usr/lib/cyrus/bin $prefix/libexec
mv $prefix/libexec/{ctl_*,cyr_*,sync_client} $prefix/sbin/
rm -rf /usr/sbin/cyrus /run/cyrus /usr/lib/tmpfiles.d/cyrus*
install -d -m 750 -o cyrus -g mail /var/lib/imap/{,db,ptclient,socket}

cat >/etc/imapd.conf <<EOF
configdirectory: /var/lib/imap
defaultpartition: default
partition-default: /var/spool/cyrus/mail
sievedir: /var/spool/sieve
altnamespace: no
unixhierarchysep: no
admins: cyrus
allowplaintext: yes
sasl_mech_list: PLAIN
maxlogins_per_host: 15
imap_maxlogins_per_user: 2
postuser: shared
autocreate_post: yes
autocreate_quota: 0
auth_mech: pts
pts_module: ldap
ldap_uri: ldap://127.0.0.1
ldap_sasl: no
ldap_base: o=site
ldap_filter: (cn=%u)
ldap_member_method: attribute
ldap_member_attribute: ou
EOF

cat >/etc/cyrus.conf <<EOF
START {
  recover  cmd="$prefix/sbin/ctl_cyrusdb -r"
}
SERVICES {
  imap     cmd="$prefix/libexec/imapd" listen="imap"
  lmtpunix cmd="$prefix/libexec/lmtpd" listen="/var/lib/imap/socket/lmtp"
  ptloader cmd="$prefix/libexec/ptloader" listen="/var/lib/imap/ptclient/ptsock"
}
EOF

cat >/etc/systemd/system/cyrus-imapd.service <<EOF
[Service]
ExecStart=$prefix/libexec/master
[Install]
WantedBy=multi-user.target
EOF

# The machines have no slapd, so the test copies its own, with the libraries. Each entry is a file (slapd-ldif(5)).
mkdir -p directory/o=site
printf 'dn: o=site\nobjectClass: organization\no: site\n' >directory/o=site.ldif
printf 'include /root/slapd/core.schema\ndatabase ldif\nsuffix o=site\ndirectory /root/directory\n' >slapd.conf
systemd-run -E SASL_PATH=/nonexistent /root/slapd/ld-* --library-path /root/slapd /root/slapd/slapd -d 0 -f /root/slapd.conf -h ldap://127.0.0.1

systemctl daemon-reload
systemctl start cyrus-imapd
