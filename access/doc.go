// Package access says who may do what with which lock. Give a member a policy file:
//
//	policy, err := access.OpenPolicy("policy.json")
//	if err != nil { … }
//	go policy.Watch(ctx, logger, audit)
//	member, err := embed.Start(ctx, embed.Config{…, Authorize: policy.Authorize, Audit: audit})
//
// Or decide in your own code. You say who the caller is and which rights it has. The
// member compares them with the call, and filters the answer:
//
//	cfg.Authorize = func(ctx context.Context, call access.Call) (access.Rights, error) {
//		tenant, err := tenantOf(ctx) // from a token in the gRPC metadata, for example
//		return access.Rights{Identity: tenant, Lock: []string{tenant + "/*"}}, err
//	}
//
// [docs/guides/security.md] explains the verbs, the limits and the policy file.
//
// [docs/guides/security.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/security.md
package access
