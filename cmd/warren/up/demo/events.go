package demo

import (
	"fmt"
	"math/rand/v2"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

type order struct {
	ID         uint64  `json:"order_id"`
	Status     string  `json:"status"`
	Customer   string  `json:"customer"`
	Items      []item  `json:"items"`
	TotalCents int     `json:"total_cents"`
	Address    address `json:"address"`
}

type item struct {
	SKU        string `json:"sku"`
	Name       string `json:"name"`
	PriceCents int    `json:"price_cents"`
}

type address struct {
	City     string `json:"city"`
	Postcode string `json:"postcode"`
	Region   string `json:"region"`
}

var customers = []struct {
	name string
	address
}{
	{"Acme GmbH", address{"Berlin", "10115", "eu"}},
	{"Zoë Martin", address{"Lyon", "69002", "eu"}},
	{"Søren Holm", address{"Aarhus", "8000", "eu"}},
	{"Lucía Ortega", address{"Valencia", "46001", "eu"}},
	{"Wei Chen", address{"Seattle", "98101", "us"}},
	{"Priya Nair", address{"Austin", "78701", "us"}},
	{"Maple Street Cafe", address{"Boston", "02108", "us"}},
}

var products = []item{
	{"KET-104", "Gooseneck kettle", 5900},
	{"GRI-220", "Hand grinder", 8450},
	{"MUG-012", "Stoneware mug", 1600},
	{"BEA-731", "Espresso beans, 1 kg", 2790},
	{"FIL-100", "Paper filters", 550},
	{"SCA-310", "Coffee scale", 4200},
}

func randomElement[T any](all []T) T { return all[rand.IntN(len(all))] }

// serialBits is the number of low bits of an ID that hold a serial number. The other bits hold the time,
// which makes IDs too large for a float64, like those of many real applications.
const serialBits = 20

func newID(serial uint64) uint64 {
	return uint64(time.Now().UnixMilli())<<serialBits | serial%(1<<serialBits)
}

func (o order) serial() uint64 { return o.ID % (1 << serialBits) }

func (o order) event() event {
	return event{orders, "order." + o.Status + "." + o.Address.Region, o, amqp.Table{
		"order-id": int64(o.ID), "region": o.Address.Region, "trace-id": fmt.Sprintf("%016x", rand.Uint64()),
	}}
}

// orderEvents returns a generator of new orders. It is not safe for concurrent use.
func orderEvents() func() event {
	var serial uint64
	return func() event {
		serial++
		c := randomElement(customers)
		o := order{ID: newID(serial), Status: "created", Customer: c.name, Address: c.address}
		for _, i := range rand.Perm(len(products))[:1+rand.IntN(3)] {
			o.Items = append(o.Items, products[i])
			o.TotalCents += products[i].PriceCents
		}
		if serial%noPostcodeEvery == 5 {
			o.Address.Postcode = ""
		}
		return o.event()
	}
}

func clickEvent() event {
	key := randomElement([]string{"product.viewed", "product.viewed", "product.viewed", "cart.added", "cart.removed"})
	body := map[string]any{"session_id": newID(rand.Uint64()), "sku": randomElement(products).SKU}
	return event{clicks, key, body, amqp.Table{"device": randomElement([]string{"phone", "desktop", "tablet"})}}
}

func priceEvent() event {
	p := randomElement(products)
	p.PriceCents += 10 * (rand.IntN(11) - 5)
	return event{catalog, "price.changed", p, nil}
}
