package listen

import (
	"net"
	"os/user"
	"strconv"
)

// PeerUser returns the login name of the user at the other end of a unix socket, the numeric ID if it has no name,
// or "" if the system does not report it.
func PeerUser(conn net.Conn) string {
	unix, ok := conn.(*net.UnixConn)
	if !ok {
		return ""
	}
	uid, err := peerUID(unix)
	if err != nil {
		return ""
	}
	name, _ := accountName(uid)
	return name
}

// accountName returns the ID also as the name of an account that has none.
func accountName(uid uint32) (name, id string) {
	id = strconv.FormatUint(uint64(uid), 10)
	if u, err := user.LookupId(id); err == nil {
		return u.Username, id
	}
	return id, id
}
