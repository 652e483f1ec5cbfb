package httpapi

import "testing"

func TestPagesByPrefix(t *testing.T) {
	inCluster(t, func(a *api) {
		for _, lock := range []string{"a/1", "a/2", "a/3", "b"} {
			a.want(200, 0, "acquire", `{"lock": "`+lock+`"}`)
		}
		a.want(200, 0, "release", leaseOf(a.want(200, 0, "acquire", try)))
		for query, want := range map[string][]any{
			"": {4, nil}, "prefix=a&limit=2": {2, "a/2"}, "prefix=a&after=a/2": {1, nil},
			"lock=b": {1, nil}, "lock=a": {0, nil}, "lock=new": {0, nil},
		} {
			page := a.want(200, 1, "locks?"+query, "")
			a.equal(query, []any{len(page["locks"].([]any)), page["next"]}, want)
		}
		a.equal("without the permission", a.want(200, 1, "locks", "", "From", "eve")["locks"], "[]")
	})
}
