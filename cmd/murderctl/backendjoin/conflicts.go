package backendjoin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/backends/enroll"
	"murder/internal/cyrushost"
	"murder/internal/mbox"
)

// store is what the host has, for comparison with the site.
type store struct {
	mailboxes  []mbox.Name
	partitions map[string]string
	configured bool // imapd.conf has this server's MUPDATE login
	lost       bool // the operator knows that it is empty, and will restore its mail
	inMap      enroll.Comparison
}

func (j *Join) refuseConflicts(ctx context.Context) (err error) {
	s := store{mailboxes: j.mailboxes, partitions: j.conf.Partitions(), configured: j.conf.Option("mupdate_authname") == j.want.MUPDATE.Name,
		lost: j.o.MailLost, inMap: enroll.Comparison{Known: len(j.mailboxes)}}
	var conflicts []string
	switch {
	case j.cluster != nil:
		s.inMap, err = j.cluster.Compare(ctx, j.mailboxes, func(left int) { j.progress("comparing with the map: %d mailboxes left", left) })
		if err != nil {
			return err
		}
		conflicts = j.identityConflicts(ctx)
	case !s.configured:
		return fmt.Errorf("mupdate_authname in %s is not the registered login %s: give a token from murderctl backend token", j.o.ImapdConf, j.want.MUPDATE.Name)
	}

	conflicts = slices.Concat(conflicts, j.serviceConflicts(ctx), j.hostProblems(ctx), storeConflicts(j.Site, s))
	for _, c := range j.merged.Conflicts {
		conflicts = append(conflicts, c.String())
	}
	if err := checkNotNewer(j.lag); err != nil && j.Site.Replica != "" {
		conflicts = append(conflicts, fmt.Sprintf("%s: %v.", j.Site.Replica, err))
	}
	if len(conflicts) == 0 {
		return nil
	}
	return errors.New("nothing was changed, because this server conflicts with the site:\n- " + strings.Join(conflicts, "\n- "))
}

// storeConflicts returns how joining could lose or hide mail, or give a user the cluster's rights.
func storeConflicts(site enroll.Site, s store) (list []string) {
	add := func(format string, args ...any) { list = append(list, fmt.Sprintf(format, args...)) }
	name, count := site.Cyrus.Name, len(s.mailboxes)

	switch {
	case site.Fenced && site.Replica != "": // a return would undo the failover, and send the users to this host
		add("The failover of %s is unfinished. First complete it on a coordinator: murderctl backend fail-over %s", name, admin.ShellWord(name))
	case site.Rejoining && s.configured: // an interrupted join, whose copy has begun
	case site.Fenced && count > 0:
		add("%s has failed over, and this host may have mail that exists nowhere else. Instead, run murderctl backend return %s --rejoin on a coordinator.",
			name, admin.ShellWord(name))
	case site.Fenced, s.lost && count == 0:
	case 2*s.inMap.Known < site.Mailboxes && site.Replica != "":
		add("The map has %s on %s, and this host has %d of them. If its disks are only unmounted, mount them. "+
			"If they are lost, first fail over to %s (docs/runbooks/failover.md#fail-over), and then use a token with --replica-of %[4]s. "+
			"If the replica is lost too, add --mail-lost (docs/runbooks/restore-mail.md#restore-a-backend).",
			admin.Count(site.Mailboxes, "mailbox"), name, s.inMap.Known, site.Replica)
	case 2*s.inMap.Known < site.Mailboxes:
		add("The map has %s on %s, and this host has %d of them. Mount its disks, or use a token for a new name. "+
			"To restore its mail from a backup, add --mail-lost (docs/runbooks/restore-mail.md#restore-a-backend).",
			admin.Count(site.Mailboxes, "mailbox"), name, s.inMap.Known)
	case s.configured && (site.Declared || site.Mailboxes > 0): // replication and moves leave copies
	case site.Primary != "" && count > 0:
		add("This host has %s, such as %s, and replication overwrites a replica's mail. Use an empty server, or a token without --replica-of.",
			admin.Count(count, "mailbox"), s.mailboxes[0])
	case s.inMap.Conflicts > 0:
		add("Other backends have the name or the user of %s. Rename these on one side:\n    %s",
			admin.Count(s.inMap.Conflicts, "mailbox"), strings.Join(s.inMap.Examples, "\n    "))
	}

	for _, partition := range site.Partitions {
		if s.partitions[strings.ToLower(partition)] == "" {
			add("%s has mail on the partition %q. Add partition-%[2]s to this host's imapd.conf, and create its directory.", site.Primary, partition)
		}
	}
	for _, account := range []string{site.Cyrus.Proxy.Name, site.Cyrus.Admin.Name} {
		if inbox := site.Cyrus.Namespace.Inbox(mbox.UserID(account)); !s.configured && slices.Contains(s.mailboxes, inbox) {
			add("%s exists on this host, and the login %s would get access to all mail. Rename that user.", inbox, account)
		}
	}
	return list
}

// identityConflicts catches a token that was pasted into the wrong terminal, and a new name that would lock users out.
func (j *Join) identityConflicts(ctx context.Context) (list []string) {
	if j.agent.ClusterID != "" && j.agent.ClusterID != j.cluster.Token.Cluster {
		list = append(list, fmt.Sprintf("This host's agent belongs to cluster %s, and the token to %s. Use a token of that cluster.", j.agent.ClusterID, j.cluster.Token.Cluster))
	}
	if j.conf.Option("servername") != "" { // Merge compares it
		return list
	}

	named := strings.HasPrefix(strings.ToLower(j.want.Name)+".", strings.ToLower(j.host.Hostname)+".")
	if !named && !isLocal(ctx, j.Site.Host) {
		list = append(list, fmt.Sprintf("The token is for %s, but this host is %s, and %s is not its address. "+
			"Run the command on that server, or use a token from murderctl backend token %[2]s. "+
			"Only if this host should get the token's name, add \"servername: %[1]s\" to %[4]s.",
			j.want.Name, j.host.Hostname, j.Site.Host, j.o.ImapdConf))
	}
	if realm := j.merged.SASL.OldRealm; realm != "" && j.host.HasMail {
		accounts, _ := cyrushost.Run(ctx, "", j.saslCommand("sasldblistusers2")...) // there may be no database
		if strings.Contains(accounts, "@"+realm+":") {
			list = append(list, fmt.Sprintf("The accounts in sasldb have the realm %s, and could no longer log in here under a new servername. "+
				"Use a token from murderctl backend token %[1]s --host %s, or accept that by adding \"servername: %s\" to %s.", realm, j.Site.Host, j.want.Name, j.o.ImapdConf))
		}
	}
	return list
}

// isLocal reports whether a name leads to this host. Only then can a socket be bound to its address.
func isLocal(ctx context.Context, host string) bool {
	socket, err := new(net.ListenConfig).ListenPacket(ctx, "udp", net.JoinHostPort(host, "0"))
	if err == nil {
		socket.Close()
	}
	return err == nil
}

func (j *Join) serviceConflicts(ctx context.Context) (list []string) {
	if j.agent.Refused != "" {
		list = append(list, "The cluster refuses this host's agent: "+j.agent.Refused)
	}
	if j.o.Print {
		return list
	}

	for _, unit := range []string{agentUnit, j.o.Unit} {
		if state := unitProperty(ctx, unit, "LoadState"); state != "loaded" {
			list = append(list, fmt.Sprintf("The systemd unit %s is %s. Name Cyrus's unit with --unit or, without systemd, use --print.", unit, cmp.Or(state, "unavailable")))
		}
	}
	return list
}
