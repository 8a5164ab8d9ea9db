package merge

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"murder/test/kit/seed"
)

// randomSite also returns the lines that no merge may touch.
func randomSite(r *rand.Rand) (s site, kept []string) {
	pick := func(from ...string) string { return from[r.IntN(len(from))] }
	kept = []string{"# M\xfcller: {", "Quota_DB:\ttwoskip ", "web_admins: nobody", "#admins: old"}
	options := slices.Clone(kept)
	for _, o := range []string{"admins: a  b", "ProxyServers:p", "sync_log: off", "allowusermoves: 0", "client_timeout: 1m",
		"proxy_password: old", "force_sasl_client_mech: GSSAPI", "sasl_mech_list: LOGIN", "sasl_pwcheck_method: saslauthd", "altnamespace: true"} {
		options = append(options, pick("#", "", " ")+o, pick("#", "imap_", "Main_", "lmtp_")+o)
	}

	eol := pick("\n", "\r\n")
	s.imapd = base + "@include: DIR/other\n"
	for _, i := range r.Perm(len(options)) {
		line := options[i]
		if at := r.IntN(3 * len(line)); i >= len(kept) && at < len(line) && eol == "\n" {
			line = line[:at] + "\\\n" + line[at:]
		}
		if r.IntN(3) == 0 {
			s.other += line + "\n"
		} else {
			s.imapd += line + "\n"
		}
	}

	local := pick("lmtp", "mta") + ` cmd="lmtpd -a" listen=localhost:24 # }`
	s.cyrus = pick("", "START {\n i cmd=idled\n}\n", "EVENTS {\n p cmd=\"ctl_mboxlist -m\" at=0100\n}\n") + services(local,
		pick("imap", "main", "#")+"\tcmd=imapd listen="+pick("143", `"localhost:imap"`, "192.0.2.1:143", "144")+pick("", " maxchild=1"),
		"web cmd=\"imapd -s\" listen=993") + pick("", "DAEMON {\n idled cmd=idled\n}\n", services("x cmd=lmtpd listen=2003"))

	for _, text := range []*string{&s.imapd, &s.cyrus, &s.other} {
		*text = strings.TrimSuffix(strings.ReplaceAll(*text, "\n", eol), pick("", eol))
	}
	return s, append(kept, local)
}

func TestRandomSites(t *testing.T) {
	r := seed.Rand(t)
	for range 40 {
		s, kept := randomSite(r)
		s.write(t)
		s.join(t, false)
		text := s.join(t, true)

		for _, line := range kept {
			if !strings.Contains(text, "\n"+line) {
				t.Fatalf("%q is lost from%s", line, text)
			}
		}
		if again := s.merge(t, false); len(again.Files)+len(again.Conflicts) > 0 {
			t.Fatalf("a later run without replication objects to%s", text)
		}

		server, err := s.read()
		must(t, err)
		if !slices.Contains(server.Admins(), "mover") || len(server.running("idled")) != 1 || len(server.running("sync_client")) != 1 {
			t.Fatalf("incomplete:%s", text)
		}
		for _, e := range server.entries {
			in := e.scope()
			if !server.enabled(in, "sync_log") || !server.lists(in, "proxyservers", "murder") || server.lists(in, "admins", "murder") != (e.address().port == 2003) {
				t.Fatalf("%s has wrong options in%s", e.Name, text)
			}
		}
	}
}

// A file with typing errors is either refused, or merged to something that can be read and needs no further change.
func TestMistypedSites(t *testing.T) {
	const typos = "\\\"#{}=: \r\n\xff"
	r := seed.Rand(t)
	for range 150 {
		s, _ := randomSite(r)
		text := []*string{&s.imapd, &s.cyrus}[r.IntN(2)]
		at, typo := r.IntN(len(*text)), r.IntN(len(typos))
		*text = (*text)[:at] + typos[typo:typo+1] + (*text)[at+r.IntN(2):]

		s.write(t)
		if _, err := s.read(); err == nil && len(s.merge(t, true).Conflicts) == 0 {
			s.join(t, true)
		}
	}
}
