package aqueduct

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
)

func TestARunningClientFollowsItsCAFile(t *testing.T) {
	t.Parallel()
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Connection", "close")
		fmt.Fprint(w, `{"phase": "succeeded"}`)
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	asPEM := func(der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	}
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	other := &x509.Certificate{SerialNumber: big.NewInt(1)}
	wrong := asPEM(must(x509.CreateCertificate(rand.Reader, other, other, key.Public(), key)))
	right := asPEM(server.Certificate().Raw)
	file := filepath.Join(t.TempDir(), "ca.pem")
	write := func(text string) { check(os.WriteFile(file, []byte(text), 0o600)) }
	write(wrong)
	r := rigOf(t, Config{URLs: []string{server.URL}, CAFile: file})
	ask := func() error { return r.attempt(r.ctx, request{method: "GET", path: "/", into: &reported{}}).orNil() }
	says(t, ask(), "CAFile")
	write(wrong + right)
	is(t, ask(), nil)
	check(os.Remove(file))
	is(t, ask(), nil)
	write(wrong + right[:len(right)/2])
	is(t, ask(), nil)
	write(wrong)
	says(t, ask(), "CAFile")
}
