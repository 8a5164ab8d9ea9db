package authtest

import (
	"crypto/tls"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	ber "github.com/go-asn1-ber/asn1-ber"
	"github.com/go-ldap/ldap/v3"
)

// Entry is an object of a directory: attributes by their names in lower case.
type Entry map[string][]string

// ActiveDirectory answers as Microsoft documents it: nested groups and disabled accounts by matching rules, reasons of
// refusals as text, tokenGroups, large attributes in ranges, references to other servers, no STARTTLS without a
// certificate. An entry's objectSid is its DN. Its service account is
// murder@ad.example.org with the password Secret.
type ActiveDirectory struct {
	Papers
	URL    string // ldap://, of a controller without a certificate
	Secure string // ldaps://

	mu      sync.Mutex
	entries map[string]Entry // by DN
	reasons map[string]string
	ignored string
	trust   *tls.Config
}

// StartActiveDirectory starts a directory that holds the entries, by DN. The password of each is its sAMAccountName
// and "-pw".
func StartActiveDirectory(t testing.TB, entries map[string]Entry) *ActiveDirectory {
	t.Helper()
	ad := &ActiveDirectory{Papers: NewPapers(t, t.TempDir()), entries: entries, reasons: map[string]string{}}
	cert, err := tls.LoadX509KeyPair(ad.Cert, ad.Key)
	if err != nil {
		t.Fatal(err)
	}
	ad.URL = "ldap://" + ad.listen(t, func(conn net.Conn) net.Conn { return conn })
	ad.trust = &tls.Config{Certificates: []tls.Certificate{cert}, MinVersion: tls.VersionTLS12}
	ad.Secure = "ldaps://" + ad.SlowTLS(t, 0)
	return ad
}

// SlowTLS returns an address where the directory takes some time for the handshake of each connection.
func (ad *ActiveDirectory) SlowTLS(t testing.TB, d time.Duration) string {
	t.Helper()
	trust := ad.trust.Clone()
	trust.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		time.Sleep(d)
		return nil, nil
	}
	return ad.listen(t, func(conn net.Conn) net.Conn { return tls.Server(conn, trust) })
}

// listen serves connections as wrap makes them until the test ends, and returns their address.
func (ad *ActiveDirectory) listen(t testing.TB, wrap func(net.Conn) net.Conn) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			go ad.serve(wrap(conn)) // until the client closes it
		}
	}()
	return ln.Addr().String()
}

// Set replaces an attribute of an entry.
func (ad *ActiveDirectory) Set(dn, attribute string, values ...string) {
	ad.mu.Lock()
	defer ad.mu.Unlock()
	ad.entries[dn][attribute] = values
}

// Refuse makes the right password of an entry give a reason: "532" for one that has expired. "" ends that.
func (ad *ActiveDirectory) Refuse(dn, reason string) {
	ad.mu.Lock()
	defer ad.mu.Unlock()
	ad.reasons[dn] = reason
}

// Ignore leaves searches that find an entry without an answer.
func (ad *ActiveDirectory) Ignore(dn string) {
	ad.mu.Lock()
	defer ad.mu.Unlock()
	ad.ignored = dn
}

func (ad *ActiveDirectory) ignores(found map[string]Entry) bool {
	ad.mu.Lock()
	defer ad.mu.Unlock()
	return found[ad.ignored] != nil
}

// Operations of RFC 4511 section 4.2 and on.
const (
	bindRequest     = 0
	searchRequest   = 3
	extendedRequest = 23
)

func (ad *ActiveDirectory) serve(conn net.Conn) {
	defer conn.Close()
	known := false // whether this connection is somebody's
	for {
		packet, err := ber.ReadPacket(conn)
		if err != nil || len(packet.Children) < 2 {
			return
		}
		id, op := packet.Children[0].Value, packet.Children[1]
		say := func(tag ber.Tag, code int, text string, parts ...*ber.Packet) {
			answer := ber.Encode(ber.ClassApplication, ber.TypeConstructed, tag, nil, "")
			if parts == nil {
				answer.AppendChild(ber.NewInteger(ber.ClassUniversal, ber.TypePrimitive, ber.TagEnumerated, code, ""))
				parts = []*ber.Packet{octets(""), octets(text)}
			}
			for _, p := range parts {
				answer.AppendChild(p)
			}
			message := ber.Encode(ber.ClassUniversal, ber.TypeConstructed, ber.TagSequence, nil, "")
			message.AppendChild(ber.NewInteger(ber.ClassUniversal, ber.TypePrimitive, ber.TagInteger, id, ""))
			message.AppendChild(answer)
			if _, err := conn.Write(message.Bytes()); err != nil {
				return // reading will fail, too
			}
		}
		switch {
		case op.Tag == bindRequest:
			reason := ad.bind(text(op.Children[1]), text(op.Children[2]))
			if known = reason == ""; known {
				say(bindRequest+1, ldap.LDAPResultSuccess, "")
				continue
			}
			say(bindRequest+1, ldap.LDAPResultInvalidCredentials, "80090308: LdapErr: DSID-0C090447, comment: AcceptSecurityContext error, data "+reason+", v4563")
		case op.Tag == extendedRequest:
			say(extendedRequest+1, ldap.LDAPResultUnavailable, "00000000: LdapErr: DSID-0C09114A, comment: Error initializing SSL/TLS, data 0, v4563")
		case op.Tag != searchRequest:
			return
		case !known:
			say(searchRequest+2, ldap.LDAPResultOperationsError, "000004DC: LdapErr: DSID-0C090A5C, comment: In order to perform this operation a successful bind must be completed on the connection., data 0, v4563")
		default:
			found := ad.search(text(op.Children[0]), op.Children[1].Value == int64(ldap.ScopeBaseObject), op.Children[6])
			if ad.ignores(found) {
				continue
			}
			for _, dn := range slices.Sorted(maps.Keys(found)) {
				e := found[dn]
				attributes := ber.Encode(ber.ClassUniversal, ber.TypeConstructed, ber.TagSequence, nil, "")
				for _, wanted := range op.Children[7].Children {
					values := ber.Encode(ber.ClassUniversal, ber.TypeConstructed, ber.TagSet, nil, "")
					name, list := e.values(text(wanted))
					for _, v := range list {
						values.AppendChild(octets(v))
					}
					attribute := ber.Encode(ber.ClassUniversal, ber.TypeConstructed, ber.TagSequence, nil, "")
					attribute.AppendChild(octets(name))
					attribute.AppendChild(values)
					attributes.AppendChild(attribute)
				}
				say(searchRequest+1, 0, "", octets(dn), attributes)
			}
			say(19, 0, "", octets("ldap://ForestDnsZones.ad.example.org/DC=ForestDnsZones,DC=ad,DC=example,DC=org"))
			say(searchRequest+2, ldap.LDAPResultSuccess, "")
		}
	}
}

func octets(s string) *ber.Packet {
	return ber.NewString(ber.ClassUniversal, ber.TypePrimitive, ber.TagOctetString, s, "")
}

func text(p *ber.Packet) string { return p.Data.String() }

// bind returns the code of a refusal. Only who knows the password hears more than 52e.
func (ad *ActiveDirectory) bind(name, password string) string {
	ad.mu.Lock()
	defer ad.mu.Unlock()
	if name == "murder@ad.example.org" && password == Secret {
		return ""
	}
	if e := ad.entries[name]; e == nil || password != e["samaccountname"][0]+"-pw" {
		return "52e"
	}
	return ad.reasons[name]
}

// maxValRange is how many values of one attribute a response holds: MS-ADTS 3.1.1.3.1.3.3.
const maxValRange = 1500

// values returns the values for a requested attribute, and its description in the response.
func (e Entry) values(wanted string) (name string, values []string) {
	name, span, ranged := strings.Cut(wanted, ";range=")
	values = e[strings.ToLower(name)]
	first, _ := strconv.Atoi(strings.TrimSuffix(span, "-*"))
	switch {
	case len(values)-first > maxValRange:
		return fmt.Sprintf("%s;range=%d-%d", name, first, first+maxValRange-1), values[first : first+maxValRange]
	case ranged:
		return wanted, values[min(first, len(values)):]
	}
	return name, values
}

// tokenGroups returns the security groups of an entry. A group without groupType is one.
func (ad *ActiveDirectory) tokenGroups(dn string) (sids []string) {
	sids = []string{"the primary group, which has no entry here"}
	for group, e := range ad.entries {
		if !has(e["grouptype"], "2") && ad.reaches(e["member"], "member", dn, len(ad.entries)) {
			sids = append(sids, group)
		}
	}
	return sids
}

func (ad *ActiveDirectory) search(base string, onlyBase bool, filter *ber.Packet) map[string]Entry {
	ad.mu.Lock()
	defer ad.mu.Unlock()
	found := map[string]Entry{}
	for dn, e := range ad.entries {
		e = maps.Clone(e)
		e["objectsid"] = []string{dn}
		switch {
		case onlyBase && strings.EqualFold(dn, base):
			e["tokengroups"] = ad.tokenGroups(dn)
			found[dn] = e
		case !onlyBase && strings.HasSuffix(strings.ToLower(dn), strings.ToLower(base)) && ad.matches(e, filter):
			found[dn] = e
		}
	}
	return found
}

// matches evaluates a filter: RFC 4511 section 4.5.1.7.
func (ad *ActiveDirectory) matches(e Entry, filter *ber.Packet) bool {
	holds := func(p *ber.Packet) bool { return ad.matches(e, p) }
	switch filter.Tag {
	case ldap.FilterAnd:
		return !slices.ContainsFunc(filter.Children, func(p *ber.Packet) bool { return !holds(p) })
	case ldap.FilterOr:
		return slices.ContainsFunc(filter.Children, holds)
	case ldap.FilterNot:
		return !holds(filter.Children[0])
	case ldap.FilterPresent:
		return len(e[strings.ToLower(text(filter))]) > 0
	case ldap.FilterEqualityMatch:
		return has(e[strings.ToLower(text(filter.Children[0]))], text(filter.Children[1]))
	case ldap.FilterExtensibleMatch:
		var part [4]string // rule, attribute, value
		for _, c := range filter.Children {
			if c.Tag >= 1 && c.Tag <= 3 {
				part[c.Tag] = text(c)
			}
		}
		values := e[strings.ToLower(part[2])]
		switch part[1] {
		case "1.2.840.113556.1.4.803": // all these bits
			bits, _ := strconv.Atoi(part[3])
			return slices.ContainsFunc(values, func(v string) bool { n, _ := strconv.Atoi(v); return n&bits == bits })
		case "1.2.840.113556.1.4.1941": // also through other groups
			return ad.reaches(values, strings.ToLower(part[2]), part[3], len(ad.entries))
		}
	}
	return false
}

func (ad *ActiveDirectory) reaches(values []string, attribute, wanted string, depth int) bool {
	return has(values, wanted) || depth > 0 && slices.ContainsFunc(values, func(dn string) bool { return ad.reaches(ad.entries[dn][attribute], attribute, wanted, depth-1) })
}

func has(values []string, wanted string) bool {
	return slices.ContainsFunc(values, func(v string) bool { return strings.EqualFold(v, wanted) })
}
