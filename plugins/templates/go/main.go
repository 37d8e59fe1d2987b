// A plugin of the gateway. Its logic is in the package export_wit_world. The directory gateway is
// generated.
package main

import _ "order-key/gateway/wit_exports"

func main() {}
