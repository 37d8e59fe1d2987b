// A plugin of the gateway. Its logic is in the packages export_wit_world and payment. The directory
// gateway is generated.
package main

import _ "order-key/gateway/wit_exports"

func main() {}
