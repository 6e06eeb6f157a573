//! Looks up a password in a file in the format of `.pgpass`.

use tokio_postgres::Config;
use tokio_postgres::config::Host;

/// Returns the password in the first line that matches the host, port, database and user.
pub(crate) fn find(file: &str, config: &Config) -> Option<String> {
    let hosts = match config.get_hosts().first()? {
        Host::Tcp(name) => vec![name.as_str()],
        #[cfg(unix)]
        Host::Unix(directory) => vec![directory.to_str()?, "localhost"],
    };
    let port = config.get_ports().first()?.to_string();
    let login = std::env::var("USER").unwrap_or_default();
    let user = config.get_user().unwrap_or(&login);
    let database = config.get_dbname().unwrap_or(user);
    let wanted = [&hosts[..], &[&port], &[database], &[user]];
    let lines = file.trim_start_matches('\u{feff}').lines();
    lines
        .filter(|line| !line.starts_with('#'))
        .find_map(|line| {
            let mut fields = fields(line).into_iter();
            let matches = |wanted: &[&str]| {
                let field = fields.next();
                field.is_some_and(|field| field == "*" || wanted.contains(&field.as_str()))
            };
            wanted.into_iter().all(matches).then(|| fields.next())?
        })
}

/// Splits a line at its colons. A backslash escapes the next character.
fn fields(line: &str) -> Vec<String> {
    let mut letters = line.chars();
    let mut fields = Vec::new();
    let mut field = String::new();
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => field.push(letters.next().unwrap_or('\\')),
            ':' => fields.push(std::mem::take(&mut field)),
            _ => field.push(letter),
        }
    }
    fields.push(field);
    fields
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_comes_from_the_first_matching_line() {
        let file = "\u{feff}#db:5432:*:*:comment\r\ndb:5433:*:*:port\r\ndb:*:shop:app\r\n\
                    db:*:shop:app:a\\:b\\\\\r\n\\:\\:1:*:*:*:six\r\n*:*:*:app:any\r\n";
        let find = |config: &str| find(file, &format!("{config} port=5432").parse().unwrap());
        assert_eq!(find("host=db dbname=shop user=app").unwrap(), "a:b\\");
        assert_eq!(find("host=::1 user=app").unwrap(), "six");
        assert_eq!(find("host=db user=app").unwrap(), "any");
        assert_eq!(find("host=db user=other"), None);
    }
}
