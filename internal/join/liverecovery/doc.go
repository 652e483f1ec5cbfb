// Package liverecovery decides whether the survivors of a lost quorum may go on when an operator asks
// for that, and from whose log. Its functions are pure.
//
// A live recovery takes three steps. Each must succeed at all survivors before the next begins.
// recovery.pml checks these rules.
//
//	promise   a survivor stores the attempt, unless another has come since it was asked, and stops its node
//	choose    a survivor stores who has the best log, unless another attempt has taken over
//	install   the chosen one makes the new cluster, unless another attempt has taken over
//
// The best log is that with the highest term, and then index. The others keep their logs until they
// hear the chosen one lead.
//
// An attempt that finds an earlier choice must get a promise from the instance that was chosen.
// So two attempts that share a survivor make one cluster.
package liverecovery
