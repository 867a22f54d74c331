package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"io"
	"log"
	"math/big"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"time"

	consul "github.com/hashicorp/consul/api"
)

type object = map[string]any

var base64url = base64.RawURLEncoding.EncodeToString

// signer makes JWTs with Go's own cryptography.
type signer struct {
	algorithm string
	key       crypto.Signer
}

func curveSigner(algorithm string, curve elliptic.Curve) signer {
	return signer{algorithm, must(ecdsa.GenerateKey(curve, rand.Reader))}
}

func allSigners() []signer {
	_, edwards, err := ed25519.GenerateKey(rand.Reader)
	ok(err)
	all := []signer{
		{"EdDSA", edwards},
		curveSigner("ES256", elliptic.P256()), curveSigner("ES384", elliptic.P384()), curveSigner("ES512", elliptic.P521()),
	}
	key := must(rsa.GenerateKey(rand.Reader, 2048))
	for _, algorithm := range []string{"RS256", "RS384", "RS512", "PS256", "PS384", "PS512"} {
		all = append(all, signer{algorithm, key})
	}
	return all
}

func (s signer) sign(claims object) string {
	claims["iat"], claims["exp"] = time.Now().Unix(), time.Now().Add(time.Hour).Unix()
	header := object{"alg": s.algorithm, "kid": s.algorithm}
	signed := base64url(must(json.Marshal(header))) + "." + base64url(must(json.Marshal(claims)))
	if key, is := s.key.(ed25519.PrivateKey); is {
		return signed + "." + base64url(ed25519.Sign(key, []byte(signed)))
	}
	hash := map[string]crypto.Hash{"256": crypto.SHA256, "384": crypto.SHA384, "512": crypto.SHA512}[s.algorithm[2:]]
	digest := hash.New()
	digest.Write([]byte(signed))
	if key, is := s.key.(*ecdsa.PrivateKey); is {
		r, t, err := ecdsa.Sign(rand.Reader, key, digest.Sum(nil))
		ok(err)
		size := (key.Params().BitSize + 7) / 8
		return signed + "." + base64url(append(r.FillBytes(make([]byte, size)), t.FillBytes(make([]byte, size))...))
	}
	var options crypto.SignerOpts = hash
	if strings.HasPrefix(s.algorithm, "PS") {
		options = &rsa.PSSOptions{SaltLength: rsa.PSSSaltLengthEqualsHash, Hash: hash}
	}
	return signed + "." + base64url(must(s.key.Sign(rand.Reader, digest.Sum(nil), options)))
}

func (s signer) pem() string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: must(x509.MarshalPKIXPublicKey(s.key.Public()))}))
}

func (s signer) certificate() string {
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour)}
	der := must(x509.CreateCertificate(rand.Reader, template, template, s.key.Public(), s.key))
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

func (s signer) jwk() object {
	switch key := s.key.Public().(type) {
	case *rsa.PublicKey:
		return object{"kid": s.algorithm, "kty": "RSA", "n": base64url(key.N.Bytes()), "e": "AQAB"}
	case *ecdsa.PublicKey:
		point := must(key.Bytes())[1:]
		x, y := point[:len(point)/2], point[len(point)/2:]
		return object{"kid": s.algorithm, "kty": "EC", "crv": key.Params().Name, "x": base64url(x), "y": base64url(y)}
	default:
		return object{"kid": s.algorithm, "kty": "OKP", "crv": "Ed25519", "x": base64url(key.(ed25519.PublicKey))}
	}
}

func login(c *consul.Client, method, jwt string) (*consul.ACLToken, *consul.WriteMeta, error) {
	return c.ACL().Login(&consul.ACLLoginParams{AuthMethod: method, BearerToken: jwt}, nil)
}

func bindings(c *consul.Client) {
	acl, issuer := c.ACL(), curveSigner("ES256", elliptic.P256())
	config := consul.OIDCAuthMethodConfig{
		JWTValidationPubKeys: []string{issuer.certificate()},
		ClaimMappings:        map[string]string{"/job/name": "job"},
		ListClaimMappings:    map[string]string{"groups": "groups"},
		ClockSkewLeeway:      10 * time.Minute,
	}
	var rendered object
	ok(json.Unmarshal(must(json.Marshal(config)), &rendered))
	wrote(acl.AuthMethodCreate(&consul.ACLAuthMethod{Name: "ci", Type: "jwt", MaxTokenTTL: time.Hour, Config: rendered}, nil))
	wrote(acl.RoleCreate(&consul.ACLRole{Name: "admins", Policies: []*consul.ACLLink{{Name: "keys"}}}, nil))
	for _, rule := range []consul.ACLBindingRule{
		{Selector: `value.job matches "^[Ww]"`, BindType: "service", BindName: "${value.job}"},
		{Selector: `value.job == Web`, BindType: "node", BindName: "host-${value.job}"},
		{Selector: `admins in list.groups`, BindType: "role", BindName: "admins"},
		{BindType: "policy", BindName: "absent"},
	} {
		rule.AuthMethod = "ci"
		wrote(acl.BindingRuleCreate(&rule, nil))
	}
	job := func(name string, groups ...string) string {
		return issuer.sign(object{"job": object{"name": name}, "groups": groups})
	}

	web := wrote(login(c, "ci", job("Web", "users")))
	equal("the identities", []any{*web.ServiceIdentities[0], *web.NodeIdentities[0], len(web.Roles)}, "[{web []} {host-web dc1} 0]")
	equal("the token's lifetime", web.ExpirationTime.Sub(web.CreateTime), time.Hour)
	admin := wrote(login(c, "ci", job("db", "users", "admins")))
	ok(putAs(c, admin, "a/2"))
	failsWith(failed(login(c, "ci", job("db"))), "403 (Permission denied)")
	failsWith(failed(login(c, "ci", job(`w" { policy = "write" }`))), "invalid bind name")
	failsWith(failed(login(c, "none", job("web"))), `403 (ACL not found: auth method "none" not found)`)
	failsWith(failed(acl.TokenClone(web.AccessorID, "", nil)), "Cannot clone a token created from an auth method")

	_, err := acl.Logout(nil)
	failsWith(err, "403 (Permission denied: token wasn't created via login)")
	must(acl.Logout(&consul.WriteOptions{Token: web.SecretID}))
	failsWith(failed(acl.TokenReadSelf(as(web))), "ACL not found")
	must(acl.AuthMethodDelete("ci", nil))
	failsWith(putAs(c, admin, "a/2"), "ACL not found")
	equal("the rules of a deleted method", len(read(acl.BindingRuleList("", nil))), 0)
}

// issuers logs in with each algorithm and each source of keys.
func issuers(c *consul.Client) {
	acl, signers := c.ACL(), allSigners()
	var published atomic.Pointer[[]signer]
	var fetches atomic.Int64
	published.Store(&signers)
	provider := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/keys" {
			ok(json.NewEncoder(w).Encode(object{"issuer": "https://" + r.Host, "jwks_uri": "https://" + r.Host + "/keys"}))
			return
		}
		fetches.Add(1)
		keys := []object{{"kty": "oct", "k": "c2VjcmV0"}}
		for _, one := range *published.Load() {
			keys = append(keys, one.jwk())
		}
		ok(json.NewEncoder(w).Encode(object{"keys": keys}))
	}))
	provider.Config.ErrorLog = log.New(io.Discard, "", 0)
	provider.StartTLS()
	defer provider.Close()
	authority := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: provider.Certificate().Raw}))
	create := func(name string, config object) error {
		return failed(acl.AuthMethodCreate(&consul.ACLAuthMethod{Name: name, Type: "jwt", Config: config}, nil))
	}
	failsWith(create("x", object{"JWKSURL": provider.URL + "/keys"}), "error checking JWKSURL")
	failsWith(create("x", object{"OIDCDiscoveryURL": provider.URL + "/a", "OIDCDiscoveryCACert": authority}), "the issuer is")

	var pems []string
	for _, one := range signers {
		pems = append(pems, one.pem())
	}
	ours := object{"iss": provider.URL, "aud": "rutter"}
	ok(create("unbound", object{"OIDCDiscoveryURL": provider.URL, "OIDCDiscoveryCACert": authority}))
	failsWith(failed(login(c, "unbound", signers[0].sign(ours))), "set its BoundAudiences")

	stranger := curveSigner("ES256", elliptic.P256())
	for name, config := range map[string]object{
		"static":    {"JWTValidationPubKeys": pems, "BoundIssuer": provider.URL},
		"set":       {"JWKSURL": provider.URL + "/keys", "JWKSCACert": authority, "BoundIssuer": provider.URL},
		"discovery": {"OIDCDiscoveryURL": provider.URL, "OIDCDiscoveryCACert": authority},
	} {
		config["BoundAudiences"] = []string{"rutter"}
		ok(create(name, config))
		wrote(acl.BindingRuleCreate(&consul.ACLBindingRule{AuthMethod: name, BindType: "service", BindName: name}, nil))
		before := fetches.Load()
		for _, one := range signers {
			token := wrote(login(c, name, one.sign(ours)))
			equal(one.algorithm, token.ServiceIdentities[0].ServiceName, name)
		}
		holds("the keys are fetched once", fetches.Load() <= before+1)
		failsWith(failed(login(c, name, signers[0].sign(object{"iss": "other"}))), "invalid issuer")
		failsWith(failed(login(c, name, stranger.sign(ours))), "no known key")
	}

	published.Store(&[]signer{stranger})
	until("a new key is accepted", func() error { return failed(login(c, "set", stranger.sign(ours))) })
	failsWith(failed(login(c, "set", signers[0].sign(ours))), "no known key")
	provider.Close()
	wrote(login(c, "set", stranger.sign(ours)))
}
