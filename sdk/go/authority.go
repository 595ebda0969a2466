package aqueduct

// The certificate authorities that a client trusts.

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
)

// authority follows CAFile. While that is missing or half written, its former contents count.
type authority struct {
	file string // It is empty without CAFile.

	mu     sync.Mutex
	pem    []byte
	secure *tls.Config
}

func newAuthority(config Config) (*authority, error) {
	a := &authority{secure: or(config.TLS, &tls.Config{}).Clone()}
	a.secure.NextProtos = nil
	if a.secure.ClientSessionCache == nil {
		a.secure.ClientSessionCache = tls.NewLRUClientSessionCache(0)
	}
	if config.CAFile == "" {
		return a, nil
	}
	pem, err := os.ReadFile(config.CAFile)
	if err == nil {
		a.file, err = filepath.Abs(config.CAFile)
	}
	if err != nil {
		return nil, fmt.Errorf("aqueduct: CAFile: %w", err)
	}
	if !a.trust(pem) {
		return nil, fmt.Errorf("aqueduct: CAFile %s has no certificate in PEM", config.CAFile)
	}
	return a, nil
}

// trust replaces the authorities, if pem has any.
func (a *authority) trust(pem []byte) bool {
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return false
	}
	a.pem, a.secure = pem, a.secure.Clone()
	a.secure.RootCAs = roots
	return true
}

// current returns the settings for a new connection.
func (a *authority) current() *tls.Config {
	var pem []byte
	// A pipe has given all that it has at the start.
	if found, err := os.Stat(a.file); err == nil && found.Mode().IsRegular() {
		pem, _ = os.ReadFile(a.file)
	}
	isComplete := bytes.Count(pem, []byte("-----BEGIN ")) == bytes.Count(pem, []byte("-----END "))
	a.mu.Lock()
	defer a.mu.Unlock()
	if isComplete && !bytes.Equal(pem, a.pem) && a.trust(pem) {
		// A resumed session would not be checked against the new authorities.
		a.secure.ClientSessionCache = tls.NewLRUClientSessionCache(0)
	}
	return a.secure
}

func (a *authority) dial(ctx context.Context, network, address string) (net.Conn, error) {
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: patienceMax}, Config: a.current()}
	return dialer.DialContext(ctx, network, address)
}
