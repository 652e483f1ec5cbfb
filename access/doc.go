// Package access controls which callers may use which locks. Give a member a policy file:
//
//	policy, err := access.OpenPolicy("policy.json")
//	if err != nil { … }
//	go policy.Watch(ctx, logger, audit)
//	member, err := embed.Start(ctx, embed.Config{…, Authorize: policy.Authorize, Audit: audit})
//
// Or authorize calls in your own code. Return the caller's identity and permissions. The
// member checks the call against them, and filters the response:
//
//	cfg.Authorize = func(ctx context.Context, call access.Call) (access.Rights, error) {
//		tenant, err := tenantOf(ctx) // from a token in the gRPC metadata, for example
//		return access.Rights{Identity: tenant, Lock: []string{tenant + "/*"}}, err
//	}
//
// [docs/guides/security.md] explains the permissions, the limits and the policy file.
//
// [docs/guides/security.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/security.md
package access
