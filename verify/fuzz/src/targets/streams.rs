//! The bytes that an endpoint sends, in any parts.

use leasehold::internal::fuzzing::{Element, stream};
use leasehold_proto::wire::call::CallError;

pub(super) fn run(bytes: &[u8]) {
    let whole = stream([bytes].into_iter());
    for len in [1, 2 + bytes.len() % 97] {
        assert_eq!(stream(bytes.chunks(len)), whole, "in parts of {len}");
    }
    let (replies, failure) = whole;
    // A stream that cannot be read does not prove that nothing ran.
    assert!(matches!(failure, None | Some(CallError::Unknown(_))), "{failure:?}");

    let elements: Vec<Element> = replies.into_iter().flatten().collect();
    let again: Vec<u8> = elements.iter().flat_map(encode).collect();
    assert_eq!(stream([&again[..]].into_iter()), (elements.into_iter().map(Ok).collect(), None));
}

fn encode(element: &Element) -> Vec<u8> {
    let bulk = |bytes: &[u8]| [format!("${}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat();
    match element {
        Element::Int(number) => format!(":{number}\r\n").into_bytes(),
        Element::Text(text) => bulk(text.as_bytes()),
        Element::Bytes(bytes) => bulk(bytes),
        Element::Null => b"$-1\r\n".to_vec(),
        Element::Array(elements) => {
            format!("*{}\r\n", elements.len()).bytes().chain(elements.iter().flat_map(encode)).collect()
        }
    }
}
