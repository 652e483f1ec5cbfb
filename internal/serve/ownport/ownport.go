// Package ownport lets raftlock serve admit callers without a certificate at its own HTTP ports.
//
// The handlers of package embed refuse them, because their host may mount them beside its public routes.
// A port of serve has nothing else, so it can follow the rules of the client port.
package ownport

import (
	"context"
	"errors"
	"net/http"
)

type ruleKey struct{}

// A Rule returns why a caller without a certificate is refused, or nil.
type Rule func(*http.Request) error

// Handler passes each request on with the port's rule.
func Handler(next http.Handler, rule Rule) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), ruleKey{}, rule)))
	})
}

var errAnonymous = errors.New("this handler needs a login or a client certificate, also on its own machine, because a local caller may be a proxy:" +
	" wrap it in embed.BehindLogin, or set Insecure to open it to all who reach it")

// AdmitAnonymous applies the port's rule. It refuses a request that has not come through Handler.
func AdmitAnonymous(r *http.Request) error {
	if rule, ok := r.Context().Value(ruleKey{}).(Rule); ok {
		return rule(r)
	}
	return errAnonymous
}
