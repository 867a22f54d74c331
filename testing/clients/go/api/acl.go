package main

import (
	"fmt"
	"strings"
	"time"

	consul "github.com/hashicorp/consul/api"
)

// manageACLs bootstraps an agent that denies by default, and manages all kinds of objects.
func manageACLs(address string) {
	anonymous := client(address)
	root := wrote(anonymous.ACL().Bootstrap())
	equal("the policy of the first token", root.Policies[0].Name, "global-management")
	_, _, err := anonymous.ACL().Bootstrap()
	failsWith(err, "403 (Permission denied: ACL bootstrap no longer allowed (reset index: ")

	config := consul.DefaultConfig()
	config.Address, config.Token = address, root.SecretID
	c := must(consul.NewClient(config))
	for _, chapter := range []func(*consul.Client){policies, tokens, expiry, waitsForARole, bindings, issuers} {
		chapter(c)
	}
	fmt.Println("walked through")
}

func failsWith(err error, part string) {
	if err == nil || !strings.Contains(err.Error(), part) {
		failf("%v instead of an error with %q\n%s", err, part, caller())
	}
}

// failed returns the error of a call with three results.
func failed[T, M any](_ T, _ M, err error) error {
	return err
}

func as(token *consul.ACLToken) *consul.QueryOptions {
	return &consul.QueryOptions{Token: token.SecretID}
}

func putAs(c *consul.Client, token *consul.ACLToken, key string) error {
	_, err := c.KV().Put(&consul.KVPair{Key: key}, &consul.WriteOptions{Token: token.SecretID})
	return err
}

func policies(c *consul.Client) {
	acl := c.ACL()
	policy := wrote(acl.PolicyCreate(&consul.ACLPolicy{Name: "team/a", Rules: `operator = "read"`}, nil))
	equal("the policy by its name", read(acl.PolicyReadByName("team/a", nil)), policy)
	policy.Name, policy.Datacenters = "team-a", []string{"dc1"}
	renamed := wrote(acl.PolicyUpdate(policy, nil))
	holds("a change has a new hash", string(renamed.Hash) != string(policy.Hash))
	holds("a change has a new index", renamed.CreateIndex == policy.CreateIndex && renamed.ModifyIndex > policy.ModifyIndex)
	holds("the old name is free", read(acl.PolicyReadByName("team/a", nil)) == nil)
	equal("the number of policies", len(read(acl.PolicyList(nil))), 3)
	must(acl.PolicyDelete(policy.ID, nil))
	failsWith(failed(acl.PolicyRead(policy.ID, nil)), "404 (Requested policy does not exist: ACL not found)")
}

func tokens(c *consul.Client) {
	acl := c.ACL()
	keys := wrote(acl.PolicyCreate(&consul.ACLPolicy{Name: "keys", Rules: `key_prefix "a/" { policy = "write" }`}, nil))
	role := wrote(acl.RoleCreate(&consul.ACLRole{
		Name:           "writers",
		Policies:       []*consul.ACLLink{{Name: "keys"}, {ID: keys.ID}},
		NodeIdentities: []*consul.ACLNodeIdentity{{NodeName: "n7", Datacenter: "dc1"}},
	}, nil))
	equal("the policies of the role", len(role.Policies), 1)
	token := wrote(acl.TokenCreate(&consul.ACLToken{Roles: []*consul.ACLLink{{Name: "writers"}}}, nil))
	equal("the token as it reads itself", read(acl.TokenReadSelf(as(token))).Hash, token.Hash)
	ok(putAs(c, token, "a/1"))
	failsWith(putAs(c, token, "b/1"), "403 (Permission denied")

	expanded := read(acl.TokenReadExpanded(token.AccessorID, nil))
	equal("the expanded token", []any{len(expanded.ExpandedPolicies), expanded.ExpandedRoles[0].Name, expanded.AgentACLDefaultPolicy}, "[2 writers deny]")

	token.Policies = []*consul.ACLLink{{Name: "builtin/global-read-only"}}
	equal("the secret after an update", wrote(acl.TokenUpdate(token, nil)).SecretID, token.SecretID)
	for _, listed := range read(acl.TokenList(as(token))) {
		equal("a secret for a token that only reads", listed.SecretID, "<hidden>")
	}
	equal("its own secret by its accessor", read(acl.TokenRead(token.AccessorID, as(token))).SecretID, "<hidden>")
	listed := read(acl.TokenListFiltered(consul.ACLTokenFilterOptions{Role: role.ID}, nil))
	equal("the tokens of the role", []any{len(listed), listed[0].SecretID}, []any{1, token.SecretID})

	must(acl.RoleDelete(role.ID, nil))
	failsWith(putAs(c, token, "a/1"), "403 (Permission denied")
	must(acl.TokenDelete(token.AccessorID, nil))
	failsWith(putAs(c, token, "a/1"), "ACL not found")
}

func expiry(c *consul.Client) {
	acl := c.ACL()
	token := wrote(acl.TokenCreate(&consul.ACLToken{Description: "brief", ExpirationTTL: time.Second}, nil))
	equal("the token's lifetime", token.ExpirationTime.Sub(token.CreateTime), time.Second)
	until("the token expires", func() error {
		if _, _, err := acl.TokenReadSelf(as(token)); err == nil {
			return fmt.Errorf("it is valid")
		}
		return nil
	})
	failsWith(failed(acl.TokenRead(token.AccessorID, nil)), "ACL not found")
	for _, listed := range read(acl.TokenList(nil)) {
		holds("an expired token is not listed", listed.Description != "brief")
	}
}

func waitsForARole(c *consul.Client) {
	_, before := meta(c.ACL().RoleReadByName("late", nil))
	holds("a missing role has an index", before.LastIndex > 1)
	found := make(chan *consul.ACLRole)
	go func() {
		// The removal of an expired token changes the index too, possibly before the query arrives.
		var role *consul.ACLRole
		for last := before; role == nil; {
			index := last.LastIndex
			role, last = meta(c.ACL().RoleReadByName("late", &consul.QueryOptions{WaitIndex: index}))
			holds("a blocking query returns a newer index", last.LastIndex > index)
		}
		found <- role
	}()
	created := wrote(c.ACL().RoleCreate(&consul.ACLRole{Name: "late"}, nil))
	equal("the awaited role", soon("the blocking query returns", found), created)
}
