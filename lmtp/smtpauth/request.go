package smtpauth

import (
	"encoding/base64"
	"errors"
	"net/netip"
	"strconv"
	"strings"

	"murder/internal/auth"
)

const (
	maxLine   = auth.MaxEncoded + 4096 // bytes: the largest SASL response, and the other fields
	maxFields = 64
)

// errProtocol means a client that does not speak the protocol. It is disconnected.
var errProtocol = errors.New("not a request of Dovecot's authentication protocol, version 1")

// request is one line from the MTA. Only AUTH and CONT have more than a verb.
type request struct {
	verb     string
	id       string // a decimal number
	mech     string
	client   auth.Conn
	response string // in base64, as the SMTP client sent it
}

// parse reads a line without its end. Its error never quotes the line, which can hold a password.
func parse(line string) (request, error) {
	if strings.Count(line, "\t") >= maxFields {
		return request{}, errProtocol
	}
	fields := strings.Split(line, "\t")
	if len(fields) < 2 {
		return request{}, errProtocol
	}

	r := request{verb: fields[0]}
	if r.verb == "CPID" || r.verb == "VERSION" && fields[1] == "1" {
		return r, nil
	}

	id, err := strconv.ParseUint(fields[1], 10, 32)
	if err != nil || len(fields) < 3 {
		return request{}, errProtocol
	}
	r.id = strconv.FormatUint(id, 10)
	switch r.verb {
	case "CONT":
		r.response = fields[2]
	case "AUTH":
		r.mech = fields[2]
		r.client, r.response = parameters(fields[3:])
	default:
		return request{}, errProtocol
	}
	return r, nil
}

// parameters reads those of AUTH. It ignores all after resp, so that a tab from the SMTP client cannot add one.
func parameters(fields []string) (c auth.Conn, response string) {
	// Clients without an address share one rate limit. The zero address would have none.
	c = auth.Conn{Protocol: Protocol, Peer: netip.AddrPortFrom(netip.IPv4Unspecified(), 0)}
	for _, field := range fields {
		switch name, value, _ := strings.Cut(field, "="); name {
		case "rip":
			if addr, err := netip.ParseAddr(value); err == nil {
				c.Peer = netip.AddrPortFrom(addr.Unmap().WithZone(""), 0)
			}
		case "secured":
			c.ProxyTLS = true
		case "resp":
			return c, value
		}
	}
	return c, ""
}

// decode returns a response as auth.Exchange takes it. Exim sends "resp=" if there is no initial response, and both MTAs
// pass on the "=" that stands for an empty one (RFC 4954 section 4).
func decode(response string) ([]byte, error) {
	switch response {
	case "":
		return nil, nil
	case "=":
		return []byte{}, nil
	}
	return base64.StdEncoding.DecodeString(response)
}
