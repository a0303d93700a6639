// Package peer implements communication between daemons: heartbeats and their answers in encrypted UDP
// datagrams, and RPC over HTTPS, authenticated by host certificates.
package peer

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"math"
)

// A datagram has the following layout. Sizes are in bytes and integers are big-endian.
//
//	header (authenticated): version (1), session (16), sequence (8)
//	body (AES-256-GCM):     kind (1), token (16), lane (4), heartbeat (8), part (2), parts (2),
//	                        host and boot ID (each prefixed by a 1-byte length),
//	                        payloads (each prefixed by a uvarint length)
//	MAC of all that (16):   see hostkeys.go
//
// Every session derives its own key, which makes the sequence number safe to use as the nonce.
const (
	frameVersion  = 4
	headerSize    = 1 + tokenSize + 8
	tokenSize     = 16
	tagSize       = 16
	fixedSize     = 1 + tokenSize + 4 + 8 + 2 + 2
	maxNameLength = math.MaxUint8

	kindHeartbeat = 1
	kindChallenge = 2 // sent by a receiver, which accepts only heartbeats that echo the payload
	kindAnswer    = 3
	kindClaim     = 4 // asks for a verdict, and is no sign of life; see duplicate.go
	kindVerdict   = 5 // the payload is one byte
	kindAccepted  = 6 // answers a replay; the payload is a sequence number; see resumed.go
)

// token is a random, unique value: a session ID or a challenge.
type token [tokenSize]byte

// frame is the decrypted body of a datagram. Its slices alias the buffer of open.
type frame struct {
	kind        byte
	token       token  // heartbeats: the challenge, or zero if none is known; replies: the addressed session
	lane        uint32 // the sender's number for the receiver, echoed in replies
	heartbeat   uint64
	part, parts uint16 // part is 1-based
	host, boot  []byte
	payloads    [][]byte
}

var (
	errMalformed  = errors.New("malformed heartbeat or unsupported version")
	errUnknownKey = errors.New("heartbeat encrypted with an unknown key")
)

// sharedKey derives session ciphers (HKDF-SHA256) from a key that all daemons share.
type sharedKey struct{ root []byte }

func newSharedKey(shared []byte) (sharedKey, error) {
	root, err := hkdf.Extract(sha256.New, shared, []byte("pgctl heartbeats 1"))
	return sharedKey{root}, err
}

func (k sharedKey) sessionCipher(id token) (cipher.AEAD, error) {
	key, err := hkdf.Expand(sha256.New, k.root, string(id[:]), 32)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}

func nonce(sequence uint64) (n [12]byte) {
	binary.BigEndian.PutUint64(n[4:], sequence)
	return n
}

// seal encodes and encrypts f, reusing buf, and returns the datagram.
func seal(buf []byte, aead cipher.AEAD, session token, sequence uint64, f *frame) []byte {
	buf = append(buf[:0], frameVersion)
	buf = append(buf, session[:]...)
	buf = binary.BigEndian.AppendUint64(buf, sequence)

	buf = append(buf, f.kind)
	buf = append(buf, f.token[:]...)
	buf = binary.BigEndian.AppendUint32(buf, f.lane)
	buf = binary.BigEndian.AppendUint64(buf, f.heartbeat)
	buf = binary.BigEndian.AppendUint16(buf, f.part)
	buf = binary.BigEndian.AppendUint16(buf, f.parts)
	buf = append(buf, byte(len(f.host)))
	buf = append(buf, f.host...)
	buf = append(buf, byte(len(f.boot)))
	buf = append(buf, f.boot...)
	for _, p := range f.payloads {
		buf = binary.AppendUvarint(buf, uint64(len(p)))
		buf = append(buf, p...)
	}

	n := nonce(sequence)
	return aead.Seal(buf[:headerSize], n[:], buf[headerSize:], buf[:headerSize])
}

// parseHeader decodes the unencrypted header of a datagram.
func parseHeader(datagram []byte) (session token, sequence uint64, err error) {
	if len(datagram) < headerSize+fixedSize+2+tagSize+macSize || datagram[0] != frameVersion {
		return session, 0, errMalformed
	}
	copy(session[:], datagram[1:])
	return session, binary.BigEndian.Uint64(datagram[1+tokenSize:]), nil
}

// open decrypts a datagram into buf and decodes it into f, reusing f.payloads. It does not check the MAC.
func open(buf, datagram []byte, aead cipher.AEAD, sequence uint64, f *frame) error {
	n := nonce(sequence)
	plain, err := aead.Open(buf[:0], n[:], datagram[headerSize:len(datagram)-macSize], datagram[:headerSize])
	if err != nil {
		return errUnknownKey
	}
	return decode(plain, f)
}

func decode(plain []byte, f *frame) error {
	if len(plain) < fixedSize+2 {
		return errMalformed
	}

	f.kind = plain[0]
	plain = plain[1:]
	plain = plain[copy(f.token[:], plain):]
	f.lane = binary.BigEndian.Uint32(plain)
	f.heartbeat = binary.BigEndian.Uint64(plain[4:])
	f.part = binary.BigEndian.Uint16(plain[12:])
	f.parts = binary.BigEndian.Uint16(plain[14:])
	plain = plain[16:]

	var hasHost, hasBoot bool
	f.host, plain, hasHost = cutString(plain)
	f.boot, plain, hasBoot = cutString(plain)
	if !hasHost || !hasBoot || f.kind < kindHeartbeat || f.kind > kindAccepted {
		return errMalformed
	}

	f.payloads = f.payloads[:0]
	for len(plain) > 0 {
		size, used := binary.Uvarint(plain)
		if used <= 0 || size > uint64(len(plain)-used) {
			return errMalformed
		}
		end := used + int(size)
		f.payloads = append(f.payloads, plain[used:end:end])
		plain = plain[end:]
	}
	return nil
}

func cutString(plain []byte) (value, rest []byte, ok bool) {
	if len(plain) == 0 || len(plain) < 1+int(plain[0]) {
		return nil, nil, false
	}
	end := 1 + int(plain[0])
	return plain[1:end], plain[end:], true
}
