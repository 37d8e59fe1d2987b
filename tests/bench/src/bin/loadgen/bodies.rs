//! Bodies as users send them, of an exact size. The same size always gives the same body.

const PRODUCTS: [&str; 5] = [
    "Café crème, 250 g",
    "Desk lamp",
    "Größe M, grün",
    r#"Monitor 27\" with stand"#,
    r"Jalape\u00f1o sauce",
];

/// A nested order with unsorted members, prices and accented text. It has as many lines as fit.
pub(crate) fn order(bytes: usize) -> Vec<u8> {
    const BEGIN: &str = r#"{"reference":"PO-20931","currency":"EUR","customer":{"name":"Zoë Müller","id":48213,"address":{"street":"12 rue de l'Église","postcode":"25000","city":"Besançon"}},"gift":false,"lines":["#;
    filled(bytes, [BEGIN, ",", r#"],"coupon":null,"note":""#, r#""}"#], |n| {
        let (name, cents) = (PRODUCTS[n % PRODUCTS.len()], n % 20_000);
        format!(
            r#"{{"sku":"A-{}","name":"{name}","quantity":{},"price":{{"net":{}.{:02},"discount":0.{}}}}}"#,
            n % 9_973,
            1 + n % 12,
            cents / 100,
            cents % 100,
            n % 3
        )
    })
}

/// A call of a language model, with as long a history as fits.
pub(crate) fn chat(bytes: usize) -> Vec<u8> {
    const BEGIN: &str = r#"{"model":"large","temperature":0.7,"max_tokens":1024,"messages":["#;
    const TEXT: &str = r#"The parcel for \"Zoë\" hasn’t arrived yet.\n\n1. Look up its number.\n2. Ask the carrier where it was last seen, and tell the customer. "#;
    filled(bytes, [BEGIN, ",", r#"],"user":""#, r#""}"#], |n| {
        let role = ["user", "assistant"][n % 2];
        format!(r#"{{"role":"{role}","content":"{}"}}"#, TEXT.repeat(1 + n % 5))
    })
}

/// An order as a URL-encoded form.
pub(crate) fn form(bytes: usize) -> Vec<u8> {
    const BEGIN: &str = "name=Zo%C3%AB+M%C3%BCller&city=Besan%C3%A7on&currency=EUR";
    filled(bytes, [BEGIN, "", "&note=", ""], |n| {
        format!(
            "&sku%5B%5D=A-{}&quantity%5B%5D={}&price%5B%5D={}.90",
            n % 9_973,
            1 + n % 12,
            n % 200
        )
    })
}

/// An order in Protocol Buffers, in a frame of gRPC-Web. Each line is a nested message, and a note takes the bytes
/// that no line fills.
pub(crate) fn grpc_web(bytes: usize) -> Vec<u8> {
    const FRAME_HEAD_BYTES: usize = 5;
    const NOTE_BYTES_MAX: usize = 100;
    let message_bytes = bytes.saturating_sub(FRAME_HEAD_BYTES);
    let mut message = short_field(1, b"PO-20931");
    let mut line = 0;
    while message.len() + NOTE_BYTES_MAX < message_bytes {
        let sku = short_field(1, format!("A-{}", line * 7_919 % 9_973).as_bytes());
        let name = short_field(2, PRODUCTS[line % PRODUCTS.len()].as_bytes());
        let quantity = vec![3 << 3, 1 + (line % 12) as u8];
        message.extend(short_field(2, &[sku, name, quantity].concat()));
        line += 1;
    }

    let note_bytes = message_bytes.saturating_sub(message.len() + short_field(3, b"").len());
    message.extend(short_field(3, &vec![b'x'; note_bytes]));
    [&[0], &(message_bytes as u32).to_be_bytes()[..], &message].concat()
}

/// A field of Protocol Buffers with fewer than 128 bytes.
fn short_field(number: u8, value: &[u8]) -> Vec<u8> {
    [&[(number << 3) | 2, value.len() as u8], value].concat()
}

/// Text in Base64, as Pub/Sub sends the data of a message.
pub(crate) fn base64(bytes: usize) -> Vec<u8> {
    const TEXT: &[u8] = b"eyJyZWZlcmVuY2UiOiJQTy0yMDkzMSIsImN1cnJlbmN5IjoiRVVSIiwiZ2lmdCI6dHJ1ZX0K";
    let mut text = TEXT.repeat(bytes.div_ceil(TEXT.len()));
    text.truncate(bytes);
    text
}

/// `item` gets a pseudo-random number. A last text takes the bytes that no item fills. A size below that of
/// the frame gives spaces.
fn filled(
    bytes: usize,
    [begin, separator, last, end]: [&str; 4],
    item: impl Fn(usize) -> String,
) -> Vec<u8> {
    let Some(room) = bytes.checked_sub(begin.len() + last.len() + end.len()) else {
        return vec![b' '; bytes];
    };
    let (mut items, mut random) = (String::new(), 1);
    loop {
        random = random * 48_271 % 2_147_483_647;
        let next = [if items.is_empty() { "" } else { separator }, &item(random)].concat();
        if items.len() + next.len() > room {
            return [begin, &items, last, &"x".repeat(room - items.len()), end]
                .concat()
                .into_bytes();
        }
        items.push_str(&next);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn a_body_has_its_size_and_many_values() {
        for bytes in [1 << 10, 16 << 10, 256 << 10] {
            assert_eq!(
                [order, chat, form, grpc_web, base64].map(|body| body(bytes).len()),
                [bytes; 5]
            );
            for (body, list, each) in
                [(order(bytes), "lines", 200), (chat(bytes), "messages", 1024)]
            {
                let json: Value = serde_json::from_slice(&body).expect("JSON");
                assert!(json[list].as_array().expect("a list").len() >= bytes / each);
            }
        }
    }
}
