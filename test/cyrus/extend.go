package cyrus

import (
	"regexp"
	"strings"
)

var (
	commandLine = regexp.MustCompile(`cmd="\w+`)
	section     = regexp.MustCompile(`(?s)(\w+ \{\n)(.*?)\}\n?`)
	ownLogin    = regexp.MustCompile(`MUPDATE_(AUTHNAME|PASSWORD)`)
)

// Extend sets lines that are added to a node's imapd.conf and cyrus.conf, such as those that murderctl prints. It fills in
// what is the node's own: its MUPDATE login, its address and the paths. They take effect at the next start.
func (n *Node) Extend(imapdConf, cyrusConf string) error {
	n.moreImapd, n.moreCyrus = "", ""
	own := n.imapdConf()
	n.moreImapd = ownLogin.ReplaceAllStringFunc(imapdConf, func(key string) string {
		_, value, _ := strings.Cut(own, "\n"+strings.ToLower(key)+": ")
		value, _, _ = strings.Cut(value, "\n")
		return value
	})
	n.moreCyrus = commandLine.ReplaceAllStringFunc(strings.ReplaceAll(cyrusConf, `listen="`, `listen="`+n.Host+":"), func(cmd string) string {
		return `cmd="` + n.program(strings.TrimPrefix(cmd, `cmd="`)) + " -C " + n.dir + "/imapd.conf"
	})
	return n.writeConf()
}

// mergeSections adds the entries of more to the sections of conf. Cyrus reads only the first section of each name.
func mergeSections(conf, more string) string {
	for _, m := range section.FindAllStringSubmatch(more, -1) {
		if head, entries := m[1], m[2]; strings.Contains(conf, head) {
			conf = strings.Replace(conf, head, head+entries, 1)
		} else {
			conf += head + entries + "}\n"
		}
	}
	return conf
}
