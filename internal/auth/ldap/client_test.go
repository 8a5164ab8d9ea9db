package ldap

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"murder/internal/auth"
	"murder/test/kit/safety"
)

// Whatever a server sends, it is an outage, never a login, and nobody waits for longer than he must.
func TestStrangeAnswers(t *testing.T) {
	const bound, end = "0\x0c\x02\x01\x01a\x07\n\x01\x00\x04\x00\x04\x00", "0\x0c\x02\x01\x02e\x07\n\x01\x00\x04\x00\x04\x00"
	for name, answers := range map[string][]string{
		"hangs up":                      {""},
		"no LDAP":                       {"HTTP/1.1 400 Bad Request\r\n\r\n"},
		"a message without operation":   {"0\x03\x02\x01\x01"},
		"an answer to nothing":          {"0\x0c\x02\x01\x07a\x07\n\x01\x00\x04\x00\x04\x00"},
		"is about to stop":              {"0\x0c\x02\x01\x00x\x07\n\x01\x34\x04\x00\x04\x00"},
		"an entry without attributes":   {bound, "0\x07\x02\x01\x02d\x02\x04\x00" + end},
		"an attribute without values":   {bound, "0\x0f\x02\x01\x02d\n\x04\x01x0\x050\x03\x04\x01a" + end},
		"a search that ends in nothing": {bound, "0\x05\x02\x01\x02e\x00"},
		"a message of 1 GB":             {"0\x84\x40\x00\x00\x00\x02\x01\x01"},
		"hangs up instead of an entry":  {bound, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer ln.Close()
			go func() {
				for {
					conn, err := ln.Accept()
					if err != nil {
						return
					}
					go func() {
						defer conn.Close()
						request := make([]byte, 1024)
						for _, a := range answers {
							if _, err := conn.Read(request); err != nil {
								return
							}
							if _, err := io.WriteString(conn, a); err != nil {
								return
							}
						}
					}()
				}
			}()
			s := open(t, Config{
				Name: "ldap.strange", URLs: []string{"ldap://" + ln.Addr().String()}, AllowPlaintext: true, Base: "dc=example,dc=org", Filter: "(uid=%u)",
				BindDN: "cn=murder", Password: func() (string, error) { return "x", nil }, Timeout: time.Minute, Logger: slog.New(slog.DiscardHandler),
			})
			if a, err := s.Verify(t.Context(), "alice", "alice-pw", imap); !errors.Is(err, auth.ErrUnavailable) {
				t.Errorf("%s%+v %v", safety.If(err == nil), a, err)
			} else if name == "a message of 1 GB" && !strings.Contains(err.Error(), "greater than maximum") {
				t.Errorf("the size limit did not refuse the message: %v", err)
			} else {
				t.Log(err)
			}
		})
	}
}
