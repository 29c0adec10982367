// Package connect has the channel settings and the error handling that the examples share.
package connect

import (
	"context"
	"encoding/base64"
	"log"
	"math"
	"os"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	_ "google.golang.org/grpc/health" // Enables the health checks of the service configuration.
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"
)

type login string

func (login) RequireTransportSecurity() bool { return true }

func (l login) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	secret := base64.StdEncoding.EncodeToString([]byte(l))
	return map[string]string{"authorization": "Basic " + secret}, nil
}

// Channel returns a channel to one DNS name, or to a list of addresses.
func Channel(addresses string) (*grpc.ClientConn, error) {
	config, err := os.ReadFile("proto/kontiki/v1/service_config_with_ids.json")
	if err != nil {
		return nil, err
	}
	transport := insecure.NewCredentials()
	if ca := os.Getenv("KONTIKI_TLS_CA"); ca != "" {
		if transport, err = credentials.NewClientTLSFromFile(ca, ""); err != nil {
			return nil, err
		}
	}
	pings := keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(transport),
		grpc.WithDefaultServiceConfig(string(config)),
		grpc.WithKeepaliveParams(pings),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)),
	}
	if user := os.Getenv("KONTIKI_USER"); user != "" {
		secret := login(user + ":" + os.Getenv("KONTIKI_PASSWORD"))
		options = append(options, grpc.WithPerRPCCredentials(secret))
	}
	if !strings.Contains(addresses, ",") {
		return grpc.NewClient(addresses, options...)
	}
	var nodes []resolver.Address
	for address := range strings.SplitSeq(addresses, ",") {
		nodes = append(nodes, resolver.Address{Addr: address, ServerName: address})
	}
	list := manual.NewBuilderWithScheme("list")
	list.InitialState(resolver.State{Addresses: nodes})
	return grpc.NewClient("list:///kontiki", append(options, grpc.WithResolvers(list))...)
}

// Retry repeats a call through outages that outlast the channel's retries. A write needs an id.
func Retry[Q, R any](call func(context.Context, Q, ...grpc.CallOption) (R, error), q Q) (R, error) {
	for {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		response, err := call(ctx, q)
		cancel()
		switch status.Code(err) {
		// Internal is how a proxy can end a response.
		case codes.Unavailable, codes.DeadlineExceeded, codes.ResourceExhausted, codes.Internal:
			log.Print("retrying: ", err)
			time.Sleep(time.Second)
		default:
			return response, err
		}
	}
}
