#!/bin/sh
# Makes the key stores of the tests anew, by OpenSSL 3 and keytool 17. The password of all of them is "storepass"; where the key has
# another one, it is "keypass".
set -eu
cd "$(dirname "$0")"
rm -f *.pem *.jks *.p12
days=36500
new_key() { openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$1.key"; }
sign() { # NAME SERIAL [EXTENSIONS]: without extensions OpenSSL 3.0 makes a certificate of version 1
  openssl req -new -key "$1.key" -subj "/O=Andiron/CN=$1" -out "$1.csr"
  if [ $# -gt 2 ]; then printf '%s\n' "$3" > extensions; set -- "$1" "$2" -extfile extensions; fi
  name=$1; serial=$2; shift 2
  openssl x509 -req -in "$name.csr" -CA ca.pem -CAkey ca.key -set_serial "$serial" -days $days -out "$name.crt" "$@" 2>/dev/null
}
new_key ca
openssl req -x509 -new -key ca.key -subj "/O=Andiron/CN=Test CA" -days $days -out ca.pem
new_key broker; sign broker 2 "subjectAltName=DNS:localhost,DNS:*.kafka.test,IP:127.0.0.1"
new_key localhost; sign localhost 3
new_key client; sign client 4 "extendedKeyUsage=clientAuth"
cat broker.key broker.crt > broker.pem
cat localhost.key localhost.crt > version-1.pem
cat client.key client.crt ca.pem > client.pem

# Keys in PEM that ask for a password.
openssl pkcs8 -topk8 -in client.key -passout pass:keypass -out aes.tmp
openssl pkcs8 -topk8 -in client.key -v2 des3 -v2prf hmacWithSHA1 -passout pass:keypass -out des3.tmp
openssl pkcs8 -topk8 -in client.key -v1 PBE-SHA1-3DES -passout pass:keypass -out pbe.tmp
for kind in aes des3 pbe; do cat $kind.tmp client.crt > client-$kind.pem; done

# PKCS #12 by OpenSSL: today's, that of OpenSSL 1 and of Windows, and certificates alone.
openssl pkcs12 -export -in client.pem -inkey client.key -name client -passout pass:storepass -out openssl.p12
openssl pkcs12 -export -legacy -in client.pem -inkey client.key -name client -passout pass:storepass -out openssl-legacy.p12
openssl pkcs12 -export -nokeys -in ca.pem -passout pass:storepass -out openssl-ca.p12

# Stores by keytool: of both kinds, the newer one with today's ciphers and those before Java 16.
keytool -importcert -noprompt -alias ca -file ca.pem -keystore trust.jks -storetype JKS -storepass storepass
keytool -importcert -noprompt -alias ca -file ca.pem -keystore trust.p12 -storetype PKCS12 -storepass storepass
keytool -J-Dkeystore.pkcs12.legacy -importcert -noprompt -alias ca -file ca.pem -keystore trust-legacy.p12 -storetype PKCS12 -storepass storepass
keytool -importkeystore -srckeystore openssl.p12 -srcstorepass storepass -destkeystore key.jks -deststoretype JKS \
  -deststorepass storepass -alias client -srckeypass storepass -destkeypass keypass
keytool -importkeystore -srckeystore openssl.p12 -srcstorepass storepass -destkeystore key.p12 -deststoretype PKCS12 -deststorepass storepass
keytool -J-Dkeystore.pkcs12.legacy -importkeystore -srckeystore openssl.p12 -srcstorepass storepass -destkeystore key-legacy.p12 \
  -deststoretype PKCS12 -deststorepass storepass

# Certificates of servers that Java accepts and this client does not, from an authority with an RSA key.
openssl req -x509 -newkey rsa:2048 -nodes -keyout rsa-ca.key -subj "/CN=RSA CA" -days $days -out rsa-ca.crt 2>/dev/null
cat rsa-ca.key rsa-ca.crt > rsa-ca.pem
issue() { # NAME IS_CA HASH KEY...
  name=$1; is_ca=$2; hash=$3; shift 3
  openssl req -x509 -newkey "$@" -nodes -keyout server.key -subj /CN=localhost -CA rsa-ca.crt -CAkey rsa-ca.key "-$hash" -days $days \
    -addext "basicConstraints=CA:$is_ca" -addext subjectAltName=DNS:localhost -out "server-$name.pem" 2>/dev/null
}
issue sha1 FALSE sha1 rsa:2048
issue rsa-1024 FALSE sha256 rsa:1024
issue p521 FALSE sha256 ec -pkeyopt ec_paramgen_curve:P-521
rm -f *.key *.csr *.crt *.tmp extensions
