// Package grpcclient is the transport of the client that client.Dial returns. It keeps the
// connections, chooses members, and makes each attempt on the stream or as a unary call. Package
// retry decides about the attempts. Requests and answers are the messages of package pb:
//
//	answer := new(pb.RenewResponse)
//	timing, f := c.Invoke(ctx, grpcclient.Options{}, &pb.RenewRequest{…}, answer)
package grpcclient
