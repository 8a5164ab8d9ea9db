package csync

import (
	"io"
	"net"
	"slices"
	"testing"
)

func TestPipelineTrustsNothingAfterAFailure(t *testing.T) {
	for responses, want := range map[string][]bool{
		"* ENABLED (X)\r\nOK success\r\nNO IMAP_SYNC_CHANGED\r\nOK success\r\n": {true, false, true},
		"OK success\r\nBAD Extra arguments\r\nOK success\r\n":                   {true, false, false},
		"OK success\r\nOK succ": {true, false, false},
	} {
		client, server := net.Pipe()
		go func() {
			defer server.Close()
			_, _ = io.ReadFull(server, make([]byte, len("A\r\nB\r\nC\r\n")))
			_, _ = io.WriteString(server, responses)
		}()

		r := &Replica{Conn: newConn(client), Socket: client}
		commands := [][]byte{[]byte("A\r\n"), []byte("B\r\n"), []byte("C\r\n")}
		if got := r.Pipeline(t.Context(), commands); !slices.Equal(got, want) {
			t.Errorf("%q: %v, want %v", responses, got, want)
		}
		if got := r.Pipeline(t.Context(), commands); !slices.Equal(got, make([]bool, 3)) {
			t.Errorf("%q, after the connection has closed: %v", responses, got)
		}
	}
}
