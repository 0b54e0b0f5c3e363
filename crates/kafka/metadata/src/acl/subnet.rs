//! The host of an ACL as a subnet in CIDR notation, such as `10.0.0.0/8`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The addresses that begin with the same bits.
pub(crate) struct Subnet {
    address: IpAddr,
    prefix_bits: u32,
}

impl Subnet {
    /// Reads what Kafka reads, and fails with its message.
    pub(crate) fn parse(text: &str) -> Result<Subnet, String> {
        let (address, bits) = text.split_once('/').ok_or_else(|| unreadable(text))?;
        if text.contains(':') { Self::parse_v6(text, address, bits) } else { Self::parse_v4(text, address, bits) }
    }

    fn parse_v4(text: &str, address: &str, bits: &str) -> Result<Subnet, String> {
        let number = |digits: &str, len_max| {
            let is_plain = digits.len() <= len_max && digits.bytes().all(|byte| byte.is_ascii_digit());
            digits.parse::<u32>().ok().filter(|_| is_plain)
        };
        let bytes: Option<Vec<u32>> = address.split('.').map(|byte| number(byte, 3)).collect();
        let (bytes, prefix_bits) =
            bytes.filter(|bytes| bytes.len() == 4).zip(number(bits, 2)).ok_or_else(|| unreadable(text))?;

        let mut limits = bytes.iter().map(|byte| (*byte, 255)).chain([(prefix_bits, Ipv4Addr::BITS)]);
        if let Some((value, max)) = limits.find(|(value, max)| value > max) {
            return Err(format!("Value [{value}] not in range [0,{max}]"));
        }
        let address = Ipv4Addr::from_bits(bytes.iter().fold(0, |all, byte| all << 8 | byte));
        Ok(Subnet { address: address.into(), prefix_bits })
    }

    fn parse_v6(text: &str, address: &str, bits: &str) -> Result<Subnet, String> {
        let bits: i32 = bits.parse().map_err(|_| format!("{} - invalid prefix length", unreadable(text)))?;
        let prefix_bits = u32::try_from(bits).ok().filter(|bits| *bits <= Ipv6Addr::BITS);
        let prefix_bits =
            prefix_bits.ok_or_else(|| format!("{} - prefix length must be between 0 and 128", unreadable(text)))?;

        // Java takes brackets around an address, and a zone behind it.
        let bare = address.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(address);
        match bare.split_once('%').map_or(bare, |(bare, _)| bare).parse::<Ipv6Addr>() {
            Ok(parsed) if parsed.to_ipv4_mapped().is_none() => Ok(Subnet { address: parsed.into(), prefix_bits }),
            Ok(_) => Err(format!("{} - not an IPv6 address", unreadable(address))),
            Err(_) => Err(unreadable(address)),
        }
    }

    pub(super) fn contains(&self, address: IpAddr) -> bool {
        let equal_bits = match (self.address, address.to_canonical()) {
            (IpAddr::V4(own), IpAddr::V4(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
            (IpAddr::V6(own), IpAddr::V6(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
            _ => return false,
        };
        equal_bits >= self.prefix_bits
    }
}

fn unreadable(text: &str) -> String {
    format!("Could not parse [{text}]")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The answers are those of Apache Kafka 4.4.0.
    #[test]
    fn subnets_are_read_and_matched_as_by_kafka() {
        let hosts = ["10.0.0.1", "10.0.0.0", "10.255.255.255", "200.0.0.1", "::1", "fe80::1"];
        let table = [
            ("10.1.2.3/08", "111000"),
            ("0.0.0.0/0", "111100"),
            ("10.0.0.1/32", "100000"),
            ("::/0", "000011"),
            ("::1/128", "000010"),
            ("[fe80::]/10", "000001"),
            ("fe80::%1/10", "000001"),
            ("::10.0.0.0/104", "000000"),
            ("10.0.0.1/33", "Value [33] not in range [0,32]"),
            ("10.0.0.256/8", "Value [256] not in range [0,255]"),
            ("10.0.0/8", "Could not parse [10.0.0/8]"),
            ("10.0.0.0/+8", "Could not parse [10.0.0.0/+8]"),
            ("::1/129", "Could not parse [::1/129] - prefix length must be between 0 and 128"),
            ("::1/8/8", "Could not parse [::1/8/8] - invalid prefix length"),
            ("::ffff:10.0.0.0/104", "Could not parse [::ffff:10.0.0.0] - not an IPv6 address"),
            ("1:2/8", "Could not parse [1:2]"),
        ];
        for (text, expected) in table {
            let matches =
                |subnet: Subnet| hosts.map(|host| if subnet.contains(host.parse().unwrap()) { "1" } else { "0" });
            assert_eq!(
                Subnet::parse(text).map_or_else(|why| why, |subnet| matches(subnet).concat()),
                expected,
                "{text}"
            );
        }
    }
}
