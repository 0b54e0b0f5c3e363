package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// Login of login/clients.py.
type login struct {
	Topic, Address, Protocol, Mechanism, User, Password, Ca, Certificate string
	Records                                                              int
}

func (l login) options() []kgo.Opt {
	options := []kgo.Opt{kgo.SeedBrokers(l.Address), kgo.DefaultProduceTopic(l.Topic)}
	if strings.HasSuffix(l.Protocol, "SSL") {
		config := &tls.Config{RootCAs: x509.NewCertPool()}
		ca, err := os.ReadFile(l.Ca)
		that(config.RootCAs.AppendCertsFromPEM(ca), "the CA", err)
		if l.Certificate != "" {
			pair, err := tls.LoadX509KeyPair(l.Certificate, l.Certificate)
			ok(err, "the certificate")
			config.Certificates = []tls.Certificate{pair}
		}
		options = append(options, kgo.DialTLSConfig(config))
	}

	if l.Mechanism != "" {
		options = append(options, kgo.SASL(map[string]sasl.Mechanism{
			"PLAIN":         plain.Auth{User: l.User, Pass: l.Password}.AsMechanism(),
			"SCRAM-SHA-256": scram.Auth{User: l.User, Pass: l.Password}.AsSha256Mechanism(),
			"SCRAM-SHA-512": scram.Auth{User: l.User, Pass: l.Password}.AsSha512Mechanism(),
			"OAUTHBEARER":   oauth.Auth{Token: l.Password}.AsMechanism(),
		}[l.Mechanism]))
	}
	return options
}

func (l login) roundTrip(ctx context.Context) string {
	c := client(l.options()...)
	defer c.Close()
	if err := c.Ping(ctx); err != nil {
		return err.Error()
	}

	for n := range l.Records {
		ok(c.ProduceSync(ctx, kgo.StringRecord(strconv.Itoa(n))).FirstErr(), l.Topic)
		time.Sleep(20 * time.Millisecond)
	}

	c.AddConsumeTopics(l.Topic)
	var values []string
	for len(values) < l.Records {
		fetches := c.PollFetches(ctx)
		ok(fetches.Err(), l.Topic)
		fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
	}
	return strings.Join(values, " ")
}

// Prints a line for each login on standard input: the values that it wrote and read, or its error.
func logins(ctx context.Context) {
	var all []login
	ok(json.NewDecoder(os.Stdin).Decode(&all), "the logins")
	for _, l := range all {
		fmt.Println(l.roundTrip(ctx))
	}
}
