package listen

import (
	"encoding/binary"
	"net/netip"

	"golang.org/x/sys/unix"
)

// These are struct inet_diag_sockid, inet_diag_req_v2 and inet_diag_msg of sock_diag(7), the last two with their header.

type diagSocketID struct {
	SourcePort, DestinationPort [2]byte
	Source, Destination         [16]byte
	Interface                   uint32
	Cookie                      uint64
}

type diagRequest struct {
	Header           unix.NlMsghdr
	Family, Protocol uint8
	_                [2]byte
	States           uint32
	ID               diagSocketID
}

type diagResponse struct {
	Header     unix.NlMsghdr
	_, State   uint8
	_          [2]byte
	ID         diagSocketID
	_          [3]uint32
	UID, Inode uint32
}

// findSocket returns the socket from one address to another in this network namespace. The cost does not depend on the number of
// sockets. If there is no such socket, the kernel may return a listener, which is no error.
func findSocket(from, to netip.AddrPort) (tcpSocket, error) {
	request := diagRequest{Family: unix.AF_INET6, Protocol: unix.IPPROTO_TCP, States: ^uint32(0), ID: diagSocketID{Cookie: ^uint64(0)}}
	request.Header = unix.NlMsghdr{Len: uint32(binary.Size(request)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	if from.Addr().Is4() {
		request.Family = unix.AF_INET
	}
	binary.BigEndian.PutUint16(request.ID.SourcePort[:], from.Port())
	binary.BigEndian.PutUint16(request.ID.DestinationPort[:], to.Port())
	copy(request.ID.Source[:], from.Addr().AsSlice())
	copy(request.ID.Destination[:], to.Addr().AsSlice())

	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return tcpSocket{}, err
	}
	defer unix.Close(fd)

	// The kernel responds within the call. Sending to this socket needs CAP_NET_ADMIN, so no other account can.
	packet, _ := binary.Append(nil, binary.NativeEndian, request) // fails only for a type without a fixed size
	if err := unix.Sendto(fd, packet, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return tcpSocket{}, err
	}
	packet = make([]byte, 512)
	n, _, err := unix.Recvfrom(fd, packet, unix.MSG_DONTWAIT)
	if err != nil {
		return tcpSocket{}, err
	}

	var response diagResponse
	_, err = binary.Decode(packet[:n], binary.NativeEndian, &response)
	if err != nil || response.Header.Type != unix.SOCK_DIAG_BY_FAMILY {
		return tcpSocket{}, unix.ENOENT
	}

	found := response.ID.DestinationPort == request.ID.DestinationPort
	return tcpSocket{uid: response.UID, found: found, open: found && response.Inode != 0, established: response.State == unix.BPF_TCP_ESTABLISHED}, nil
}
