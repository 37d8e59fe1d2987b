//! JSON responses of any size, like those of an order API.

use std::fmt::Write;

use sha2::{Digest, Sha256};

const NAMES: [&str; 8] = [
    "Desk lamp",
    "Office chair",
    "USB-C cable, 2 m",
    "Notebook, ruled",
    "Monitor stand",
    "Wireless keyboard",
    "Paper, 500 sheets",
    "Whiteboard marker",
];

/// An order with as many items as fit into `bytes`. Each item has a random id, and random numbers.
pub(crate) fn order(bytes: usize) -> String {
    let mut text = String::from(r#"{"id":"ord_8F3KQ2","status":"accepted","items":["#);
    for number in 0u64.. {
        let random = Sha256::digest(number.to_be_bytes());
        let id = random[..6].iter().fold(String::new(), |mut id, byte| {
            let _ = write!(id, "{byte:02x}");
            id
        });
        let (sku, name) = (1000 + u32::from(random[6]) * 7, NAMES[usize::from(random[7] % 8)]);
        let (quantity, price) = (1 + random[8] % 4, 99 + u32::from(random[9]) * 100);
        let item = format!(
            r#"{{"id":"li_{id}","object":"line_item","sku":"A-{sku}","description":"{name}","quantity":{quantity},"unit_amount":{price},"currency":"EUR","tax_behavior":"inclusive","discounts":[]}},"#
        );
        if text.len() + item.len() + 1 > bytes {
            break;
        }
        text.push_str(&item);
    }
    let items = text.trim_end_matches(',');
    format!("{items}{}]}}", " ".repeat(bytes - 2 - items.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_is_json_of_the_size_that_the_figures_name() {
        for bytes in [300, 5_000, 100_000] {
            let text = order(bytes);
            assert_eq!(text.len(), bytes);
            serde_json::from_str::<serde_json::Value>(&text).expect("JSON");
        }
    }
}
