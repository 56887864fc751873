//! Lets `croner` search in the time zones of `tz-rs`.

use core::cmp::Ordering;
use croner::{CivilDate, CivilDateTime, CivilTime, CronDateTime, CronError, Resolution, Weekday};
use tz::datetime::FoundDateTimeKind::Normal;
use tz::{DateTime, TimeZoneRef};

#[derive(Clone)]
pub struct Zoned<'z> {
    time: DateTime,
    zone: TimeZoneRef<'z>,
}

impl<'z> Zoned<'z> {
    pub fn new(unix_time: i64, zone: TimeZoneRef<'z>) -> Option<Self> {
        Some(Self { time: DateTime::from_timespec(unix_time, 0, zone).ok()?, zone })
    }

    pub fn unix_time(&self) -> i64 {
        self.time.unix_time()
    }
}

impl CronDateTime for Zoned<'_> {
    fn to_civil(&self) -> CivilDateTime {
        let time = &self.time;
        CivilDateTime::new(
            CivilDate::from_parts_unchecked(time.year(), time.month().into(), time.month_day().into()),
            CivilTime::from_parts_unchecked(time.hour().into(), time.minute().into(), time.second().into()),
        )
    }

    fn civil_weekday(&self) -> Weekday {
        Weekday::from_days_from_sunday(self.time.week_day().into())
    }

    fn resolve_civil(&self, civil: CivilDateTime) -> Result<Resolution<Self>, CronError> {
        let parts = [civil.month(), civil.day(), civil.hour(), civil.minute(), civil.second()];
        let [month, day, hour, minute, second] = parts.map(|part| u8::try_from(part).unwrap_or(u8::MAX));
        let found = DateTime::find(civil.year(), month, day, hour, minute, second, 0, self.zone);
        let zoned = |time: &DateTime| Self { time: *time, zone: self.zone };
        Ok(match found.map_err(|_| CronError::InvalidTime)?.into_inner().as_slice() {
            [Normal(only)] => Resolution::Single(zoned(only)),
            [Normal(earlier), .., Normal(later)] => Resolution::Ambiguous(zoned(earlier), zoned(later)),
            _ => Resolution::Gap,
        })
    }

    fn checked_add_seconds(&self, seconds: i64) -> Option<Self> {
        Self::new(self.unix_time().checked_add(seconds)?, self.zone)
    }

    fn cmp_instant(&self, other: &Self) -> Ordering {
        self.unix_time().cmp(&other.unix_time())
    }
}
