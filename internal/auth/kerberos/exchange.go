package kerberos

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/jcmturner/gofork/encoding/asn1"
	"github.com/jcmturner/gokrb5/v8/asn1tools"
	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/gssapi"
	"github.com/jcmturner/gokrb5/v8/iana/asnAppTag"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/iana/msgtype"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"

	"murder/internal/auth"
)

// server is one exchange: the client's request, our answer, an empty line, the layers that we offer, the client's
// choice and whom it wants to act as (RFC 4752 section 3.1).
type server struct {
	acceptor *Acceptor
	conn     auth.Conn
	proven   auth.Proven
	step     int
	request  messages.APReq
	key      types.EncryptionKey // of this exchange
	sequence uint64
}

// noLayer offers, and chooses, no security layer: RFC 4752 section 3.3.
const noLayer = 1

// Next implements sasl.Server.
func (s *server) Next(response []byte) (challenge []byte, done bool, err error) {
	if response == nil && s.step == 0 {
		return []byte{}, false, nil
	}
	s.step++
	switch s.step {
	case 1:
		challenge, err = s.answer(response)
		if err != nil {
			return nil, false, s.proven("", auth.Proof{}, &auth.SourceError{Source: Source, Err: err})
		}
		return challenge, false, nil
	case 2:
		challenge, err = s.wrap([]byte{noLayer, 0, 0, 0})
		return challenge, false, err
	}
	choice, err := s.unwrap(response)
	if err != nil || len(choice) < 4 || choice[0] != noLayer {
		if err == nil {
			err = fmt.Errorf("the client requires a security layer")
		}
		return nil, false, s.proven("", auth.Proof{}, &auth.SourceError{Source: Source, Err: refuse("%w", err)})
	}
	err = s.proven(string(choice[4:]), s.acceptor.proof(&s.request), nil)
	return nil, err == nil, err
}

// mechanism is the object identifier of Kerberos 5 with its tag and length: RFC 4121 section 4.1.
var mechanism = []byte{0x06, 0x09, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x12, 0x01, 0x02, 0x02}

// Token ids of RFC 4121 section 4.1.
var (
	requestID = []byte{0x01, 0x00}
	answerID  = []byte{0x02, 0x00}
)

// answer verifies the client's request, and proves to the client who we are.
func (s *server) answer(token []byte) ([]byte, error) {
	var outer asn1.RawValue
	// RFC 2743 section 3.1: [APPLICATION 0] around the mechanism and its own token.
	if rest, err := asn1.Unmarshal(token, &outer); err != nil || len(rest) > 0 || outer.Class != asn1.ClassApplication || outer.Tag != 0 {
		return nil, refuse("%w", errToken)
	}
	inner, ok := bytes.CutPrefix(outer.Bytes, append(bytes.Clone(mechanism), requestID...))
	if !ok {
		return nil, refuse("%w", errToken)
	}
	if err := s.request.Unmarshal(inner); err != nil {
		return nil, refuse("%w", err)
	}
	if err := s.acceptor.accept(&s.request, s.conn); err != nil {
		return nil, err
	}
	if len(s.request.APOptions.Bytes) == 0 || !types.IsFlagSet(&s.request.APOptions, 2) { // mutual-required: RFC 4120 section 5.5.1
		return nil, refuse("the client did not request mutual authentication, so its login could be replayed: " +
			"give it a password or token")
	}
	session := s.request.Ticket.DecryptedEncPart.Key
	// Not GenerateEncryptionKey: gokrb5 gives aes256-cts-hmac-sha384-192 24 bytes, and RFC 8009 section 5 wants 32.
	s.key = types.EncryptionKey{KeyType: session.KeyType, KeyValue: make([]byte, len(session.KeyValue))}
	rand.Read(s.key.KeyValue)
	var chance [4]byte
	rand.Read(chance[:])
	s.sequence = uint64(binary.BigEndian.Uint32(chance[:]) >> 2) // small enough for every reader of ASN.1
	// The client's own time, which only who can read its request knows.
	part, err := asn1.Marshal(messages.EncAPRepPart{CTime: s.request.Authenticator.CTime.UTC().Truncate(time.Second), Cusec: s.request.Authenticator.Cusec,
		Subkey: s.key, SequenceNumber: int64(s.sequence)})
	if err != nil {
		return nil, err
	}
	sealed, err := crypto.GetEncryptedData(asn1tools.AddASNAppTag(part, asnAppTag.EncAPRepPart), session, keyusage.AP_REP_ENCPART, 0)
	if err != nil {
		return nil, err
	}
	reply, err := asn1.Marshal(messages.APRep{PVNO: 5, MsgType: msgtype.KRB_AP_REP, EncPart: sealed})
	if err != nil {
		return nil, err
	}
	reply = asn1tools.AddASNAppTag(reply, asnAppTag.APREP)
	return asn1tools.AddASNAppTag(bytes.Join([][]byte{mechanism, answerID, reply}, nil), 0), nil
}

// Flags of RFC 4121 section 4.2.2.
const (
	sentByAcceptor = 1
	acceptorSubkey = 4
)

func (s *server) wrap(text []byte) ([]byte, error) {
	kind, err := crypto.GetEtype(s.key.KeyType)
	if err != nil {
		return nil, err
	}
	token := gssapi.WrapToken{Flags: sentByAcceptor | acceptorSubkey, EC: uint16(kind.GetHMACBitLength() / 8), SndSeqNum: s.sequence, Payload: text}
	if err := token.SetCheckSum(s.key, keyusage.GSSAPI_ACCEPTOR_SEAL); err != nil {
		return nil, err
	}
	return token.Marshal()
}

func (s *server) unwrap(b []byte) ([]byte, error) {
	if len(b) > gssapi.HdrLen {
		// RFC 4121 section 4.2.5: the octets behind the header may have been rotated to the right.
		body := b[gssapi.HdrLen:]
		turn := int(binary.BigEndian.Uint16(b[6:8])) % len(body)
		b = bytes.Join([][]byte{b[:gssapi.HdrLen], body[turn:], body[:turn]}, nil)
	}
	var token gssapi.WrapToken
	if err := token.Unmarshal(b, false); err != nil {
		return nil, err
	}
	if token.Flags&acceptorSubkey == 0 {
		return nil, fmt.Errorf("the client's token is not protected by the key of this exchange")
	}
	ok, err := token.Verify(s.key, keyusage.GSSAPI_INITIATOR_SEAL)
	if err == nil && !ok {
		err = fmt.Errorf("the checksum is wrong")
	}
	return token.Payload, err
}
