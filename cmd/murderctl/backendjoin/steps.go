package backendjoin

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends/enroll"
	"murder/internal/cyrushost"
	"murder/internal/sleep"
)

type step struct {
	summary string
	run     func(context.Context) error
}

// steps leaves Cyrus's files until all that they refer to works, because new Cyrus processes read them at once.
func (j *Join) steps() (list []step) {
	add := func(needed bool, run func(context.Context) error, summary string) {
		if needed {
			list = append(list, step{summary, run})
		}
	}
	role, restart := "a backend", "start Cyrus"
	if j.Site.Primary != "" {
		role = "the replica of " + string(j.Site.Primary)
	}
	if j.running {
		restart = "restart Cyrus, which closes its connections"
	}
	joins := j.cluster != nil

	add(joins, j.register, fmt.Sprintf("Register %s as %s, which uses up the token", j.want.Name, role))
	if j.o.Print {
		add(j.restarts(), nil, "Print the files and the remaining commands, with their passwords")
		return list
	}
	add(joins, j.startAgent, "Start the agent, and join it to the cluster")
	add(!j.host.HasAccounts, j.createAccounts, "Set the passwords of "+strings.Join(j.clusterLogins(), " and ")+" in sasldb")
	add(j.reloadPID != 0, j.reloadCyrus, "Write cyrus.conf, and reload Cyrus, which keeps its connections")
	add(j.restarts() || !j.running, j.configureCyrus, "Write Cyrus's files, and "+restart)

	wait := "Wait until the frontends can use the server"
	if j.host.HasMail && j.Site.Primary == "" {
		wait += ", and the map has its " + admin.Count(len(j.mailboxes), "mailbox")
	}
	add(joins && !j.Site.Fenced, j.awaitAdmission, wait)
	add(j.rejoins(), j.awaitRejoin, "Wait until the cluster has copied the mail of "+string(j.Site.Primary))
	add(j.needsCopy(), j.copyMail, "Copy the existing mail to "+string(j.Site.Replica))
	return list
}

// restarts reports whether Cyrus gets new files or a new password.
func (j *Join) restarts() bool {
	return j.cluster != nil || !j.cyrusPlan.Empty() && j.reloadPID == 0 || j.cyrusPlan.Interrupted()
}

// Apply carries out the plan.
func (j *Join) Apply(ctx context.Context) error { return j.runSteps(ctx, j.steps()) }

func (j *Join) runSteps(ctx context.Context, steps []step) error {
	if len(steps) == 0 {
		return nil
	}
	if err := j.state.save(); err != nil {
		return err
	}

	for i, s := range steps {
		j.say("[%d/%d] %s", i+1, len(steps), s.summary)
		err := s.run(ctx)
		switch {
		case ctx.Err() != nil:
			return errors.New("interrupted: repeat the command to continue")
		case err != nil: // not wrapped: murderctl's hints for timeouts and refused connections are about the admin socket
			return errors.New(err.Error() + "\nCorrect this, and repeat the same command to continue")
		}
	}
	return nil
}

func (j *Join) register(ctx context.Context) error {
	secrets, err := j.cluster.Register(ctx, enroll.Registration{Password: j.state.Password, Certificate: j.certificate, NewAgent: j.agent.ClusterID == ""})
	if err != nil {
		return err
	}
	j.agentToken = secrets.AgentToken
	if !j.host.HasAccounts {
		j.want.Proxy, j.want.Admin = secrets.Proxy, secrets.Admin
	}

	if err := j.planCyrus(); err != nil {
		return err
	}
	if len(j.merged.Conflicts) > 0 {
		return errors.New(j.merged.Conflicts[0].String())
	}
	return nil
}

// command is a program to run, with a secret for its standard input.
type command struct {
	input string
	args  []string
}

func (c command) String() string {
	var words []string
	if c.input != "" {
		words = []string{"printf %s", admin.ShellWord(c.input), "|"}
	}
	for _, arg := range c.args {
		words = append(words, admin.ShellWord(arg))
	}
	return strings.Join(words, " ")
}

func (j *Join) saslCommand(program string, args ...string) []string {
	if path := j.merged.SASL.Path; path != "" {
		args = append([]string{"-f", path}, args...)
	}
	return append([]string{filepath.Join(j.saslDir, program)}, args...)
}

func (j *Join) accountCommands() []command {
	proxy, administrator := j.want.Proxy, j.want.Admin
	create := func(name string) []string {
		return j.saslCommand("saslpasswd2", "-p", "-c", "-u", j.merged.SASL.Realm, name)
	}
	list := []command{{proxy.Password, create(proxy.Name)}}
	if administrator.Name != "" && administrator.Name != proxy.Name {
		// cyr_deny keeps the frontends from acting as the administrator, who can still log in directly.
		list = append(list, command{administrator.Password, create(administrator.Name)}, command{"", j.tools.Args("cyr_deny", administrator.Name)})
	}

	if path := j.merged.SASL.Path; path != "" && !exists(path) { // saslpasswd2 creates it for root alone
		list = append(list, command{"", []string{"chgrp", j.host.Group, path}}, command{"", []string{"chmod", "640", path}})
	}
	return list
}

func (j *Join) createAccounts(ctx context.Context) error {
	for _, c := range j.accountCommands() {
		if _, err := cyrushost.Run(ctx, c.input, c.args...); err != nil {
			return err
		}
	}
	return nil
}

// awaitAdmission gives up silently when nothing moves, because the check and Verify then name the cause.
func (j *Join) awaitAdmission(ctx context.Context) error {
	const patience = 40 * time.Second // murder-push retries after 30
	known := -1
	for moved := time.Now(); time.Since(moved) < patience; {
		site, err := j.readSite(ctx, j.want.Name)
		switch {
		case err != nil:
			return err
		case !site.Pending && (site.Primary != "" || site.Mailboxes >= len(j.mailboxes)):
			return nil
		case site.Mailboxes > known:
			known, moved = site.Mailboxes, time.Now()
		}

		if known < len(j.mailboxes) {
			j.progress("the map has %d of %d mailboxes", known, len(j.mailboxes))
		}
		j.progress("waiting for the frontends")
		if err := sleep.OrError(ctx, time.Second); err != nil {
			return err
		}
	}
	return nil
}

// Setup is what configuration management must do instead of Apply: write the files, and then run the commands as root.
type Setup struct {
	Files    []File   `json:"files"`
	Commands []string `json:"commands"`
	Changed  bool     `json:"changed"` // the server was registered
}

// File is the whole content of a file. An empty mode or group stays as it is.
type File struct {
	Path    string `json:"path"`
	Mode    string `json:"mode,omitempty"`
	Group   string `json:"group,omitempty"`
	Content string `json:"content"`
}

// Export registers the server, and changes nothing on the host.
func (j *Join) Export(ctx context.Context) (setup Setup, err error) {
	var commands []command
	add := func(input string, args ...string) { commands = append(commands, command{input, args}) }
	if j.cluster != nil {
		if err := j.register(ctx); err != nil {
			return setup, err
		}
	}
	if !j.host.HasAccounts {
		commands = j.accountCommands()
	}
	if j.agentToken != "" {
		add("", "systemctl", "enable", "--now", agentUnit)
		add(j.agentToken, "murderctl", "cluster", "join", "--token-file", "-", "--timeout", "1m")
		add("", "murderctl", "wait", "--timeout", "5m")
	}
	if !j.cyrusPlan.Empty() {
		add("", "systemctl", "enable", j.o.Unit)
		add("", "systemctl", "restart", j.o.Unit)
	}
	if j.needsCopy() {
		add("", "murderctl", "backend", "join", "--yes", "--imapd-conf", j.o.ImapdConf, "--cyrus-conf", j.o.CyrusConf, "--unit", j.o.Unit)
	}

	setup.Commands, setup.Changed = []string{}, j.cluster != nil
	for _, c := range commands {
		setup.Commands = append(setup.Commands, c.String())
	}
	for _, f := range slices.Concat(j.agentFiles, j.ownFiles, j.merged.Files) {
		file := File{Path: f.Path, Group: f.Group, Content: string(f.Content)}
		if f.Mode != 0 {
			file.Mode = fmt.Sprintf("%04o", uint32(f.Mode))
		}
		setup.Files = append(setup.Files, file)
	}
	return setup, nil
}
